//go:build unix

package main

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Documented behavior of the program.
const (
	exitDone        = 0
	exitInterrupted = 130
	progressDelay   = 2 * time.Second // until the first progress message
)

// stallingNode is a node that sends the first half of a snapshot, and the rest when it is told to.
type stallingNode struct {
	witnessv1.UnimplementedWitnessServiceServer
	goOn chan struct{}
}

func (h *stallingNode) Snapshot(
	_ *witnessv1.SnapshotRequest, stream grpc.ServerStreamingServer[witnessv1.SnapshotResponse],
) error {
	if err := stream.Send(&witnessv1.SnapshotResponse{Chunk: []byte("half")}); err != nil {
		return err
	}
	select {
	case <-h.goOn:
		return stream.Send(&witnessv1.SnapshotResponse{Chunk: []byte("half")})
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
}

// TestSnapshotOfALostSession checks that after a hangup the program either removes or completes its temporary
// file.
func TestSnapshotOfALostSession(t *testing.T) {
	if args := os.Getenv("WITNESSCTL_ARGS"); args != "" {
		os.Args = append([]string{"witnessctl"}, strings.Fields(args)...)
		main()
	}
	// Handling a signal resets it to its default in child processes, even if the tests run under nohup.
	hangUps := make(chan os.Signal, 1)
	signal.Notify(hangUps, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(hangUps) })
	hangUp := func(t *testing.T, p *os.Process, _ io.Closer) {
		for range 2 { // the terminal does, and then its shell
			if err := p.Signal(syscall.SIGHUP); err != nil && !errors.Is(err, os.ErrProcessDone) {
				t.Error(err)
			}
		}
	}
	for _, tt := range []struct {
		name   string
		before string // the shell's, before the program
		lose   func(t *testing.T, p *os.Process, stderr io.Closer)
		left   string // the file afterwards
		code   int
	}{
		{"terminal closed", "", hangUp, "", exitInterrupted},
		{"terminal closed, with nohup", "trap '' HUP;", hangUp, "halfhalf", exitDone},
		{"output pipe closed", "", func(_ *testing.T, _ *os.Process, stderr io.Closer) {
			_ = stderr.Close()
			time.Sleep(progressDelay + time.Second) // wait for progress output
		}, "halfhalf", exitDone},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			node, server := &stallingNode{goOn: make(chan struct{})}, grpc.NewServer()
			witnessv1.RegisterWitnessServiceServer(server, node)
			go func() { _ = server.Serve(l) }()
			t.Cleanup(server.Stop)

			dir := t.TempDir()
			c := exec.CommandContext(t.Context(), "sh", "-c", tt.before+`exec "$0" -test.run='^TestSnapshotOfALostSession$'`, os.Args[0])
			c.Env = append(os.Environ(), "WITNESSCTL_ARGS=--insecure --endpoint "+l.Addr().String()+" snapshot "+filepath.Join(dir, "w.snap"))
			stderr, err := c.StderrPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			started := time.Now()
			for drafts := []string(nil); len(drafts) == 0; time.Sleep(10 * time.Millisecond) {
				if drafts, _ = filepath.Glob(filepath.Join(dir, ".w.snap.*")); time.Since(started) > time.Minute {
					t.Fatal("no snapshot was begun")
				}
			}
			tt.lose(t, c.Process, stderr)
			if tt.left != "" {
				close(node.goOn)
			}
			_ = c.Wait()
			if code := c.ProcessState.ExitCode(); code != tt.code {
				t.Errorf("%v, want code %d", c.ProcessState, tt.code)
			}
			all, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, e := range all {
				raw, err := os.ReadFile(filepath.Join(dir, e.Name()))
				if err != nil || e.Name() != "w.snap" {
					t.Errorf("%s is left behind (%v)", e.Name(), err)
				}
				got += string(raw)
			}
			if got != tt.left {
				t.Errorf("%q is left, want %q", got, tt.left)
			}
		})
	}
}
