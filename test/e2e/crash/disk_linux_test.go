package crash

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
)

// stopped describes a node's exit.
type stopped struct {
	code   int
	output string
}

// run starts a node that is expected to exit by itself.
func (w *witness) run(ctx context.Context, n *lab.Node) <-chan stopped {
	ended := make(chan stopped, 1)
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	cmd := exec.CommandContext(ctx, w.Program(n.ID, "witnessd"), "run", "--config", w.configPath(n))
	go func() {
		defer cancel()
		out, err := cmd.CombinedOutput()
		s := stopped{output: string(out)}
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			s.code = exit.ExitCode()
		} else if err != nil {
			s = stopped{-1, err.Error()}
		}
		ended <- s
	}()
	return ended
}

// expectExit checks that the node exited with one of the codes, and that its last line has all the words.
func (s stopped) expectExit(t *testing.T, codes []int, words ...string) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(s.output), "\n")
	last := lines[len(lines)-1]
	right := slices.Contains(codes, s.code)
	for _, word := range words {
		right = right && strings.Contains(last, word)
	}
	if !right || strings.Contains(s.output, "goroutine ") {
		t.Errorf("exit code %d, want %v and a last line with %q:\n%s", s.code, codes, words, s.output)
	}
}

// readFiles returns all files below a directory.
func readFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		all[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestDisks gives one of three nodes a corrupt, full or read-only disk. The node must exit with a one-line error
// while the others continue, and must catch up once the disk is repaired.
func TestDisks(t *testing.T) {
	if !withPrivateMounts(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	w := startWitness(ctx, t)
	l := startLoad(ctx, t, w, 1)
	victim := w.clients[2]
	data := w.dataDir(victim.node)
	if !l.makesProgress() {
		t.Fatal("the nodes accept nothing")
	}
	// A backup leaves a snapshot on the leader.
	if err := w.makeLeader(ctx, l, victim); err != nil {
		t.Fatal(err)
	}
	if _, err := victim.takeBackup(ctx); err != nil {
		t.Fatal(err)
	}
	victim.node.Kill()

	t.Run("damaged", func(t *testing.T) { w.checkCorruption(ctx, t, victim) })
	disk, err := mountOver(data, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := errors.Join(disk.freeSpace(), disk.unmount()); err != nil {
			t.Error(err)
		}
	}()
	t.Run("read-only", func(t *testing.T) {
		if err := disk.readOnly(true); err != nil {
			t.Fatal(err)
		}
		(<-w.run(ctx, victim.node)).expectExit(t, []int{1}, data, "read-only file system", "start it again")
		if err := disk.readOnly(false); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("full", func(t *testing.T) { w.checkFullDisk(ctx, t, victim, disk, l) })
	l.stop()
	t.Run("full for a snapshot", func(t *testing.T) { w.noRoomForSnapshot(ctx, t, victim, disk, l) })
	for _, problem := range w.checkFinalState(ctx, l) {
		t.Error(problem)
	}
}

// makeLeader makes a node the leader.
func (w *witness) makeLeader(ctx context.Context, l *load, leader client) error {
	return l.retryCall(ctx, rand.New(rand.NewPCG(2, 2)), func(ctx context.Context, c client) error {
		r, err := c.witness.GetStatus(ctx, &witnessv1.GetStatusRequest{})
		if err != nil || r.GetLeader() == leader.node.ID {
			return err
		}
		_, err = c.witness.TransferLeadership(ctx, &witnessv1.TransferLeadershipRequest{To: leader.node.ID})
		return err
	})
}

// checkCorruption starts the node on files that are corrupted in various ways, restoring the log each time.
func (w *witness) checkCorruption(ctx context.Context, t *testing.T, victim client) {
	data := w.dataDir(victim.node)
	whole := readFiles(t, data)
	log := filepath.Join(data, "raft.db")
	overwrite := func(path string, change func([]byte) []byte) {
		t.Helper()
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, change(text), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	refused := map[string]func([]byte) []byte{
		"log truncated in the middle":  func(b []byte) []byte { return b[:len(b)/3] },
		"log truncated to zero":        func([]byte) []byte { return nil },
		"log truncated to its headers": func(b []byte) []byte { return b[:8192] },
		"log header zeroed":            func(b []byte) []byte { clear(b[4096:4200]); return b },
		"bit flipped in a header":      func(b []byte) []byte { b[40] ^= 1; return b },
		// This also changes free pages, which are never read.
		"entries changed": func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("reason "), []byte("season ")) },
	}
	for name, change := range refused {
		t.Run(name, func(t *testing.T) {
			overwrite(log, change)
			before := readFiles(t, data)
			ended := <-w.run(ctx, victim.node)
			ended.expectExit(t, []int{1}, log, "is damaged", "replace this one", "docs/guides/nodes.md")
			if !maps.Equal(before, readFiles(t, data)) {
				t.Error("the node has changed its files")
			}
			overwrite(log, func([]byte) []byte { return []byte(whole["raft.db"]) })
		})
	}
	t.Run("log gone", func(t *testing.T) {
		if err := os.Rename(log, log+".away"); err != nil {
			t.Fatal(err)
		}
		(<-w.run(ctx, victim.node)).expectExit(t, []int{1}, log, "is missing", "docs/guides/nodes.md")
		if err := os.Rename(log+".away", log); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("snapshot", func(t *testing.T) {
		states, err := filepath.Glob(filepath.Join(data, "snapshots", "*", "state.bin"))
		if err != nil || len(states) == 0 {
			t.Fatalf("no snapshot: %v", err)
		}
		for _, path := range states {
			overwrite(path, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		}
		// The log reaches back to the beginning.
		if err := victim.node.Start(); err != nil {
			t.Fatal(err)
		}
		if err := w.waitOpen(ctx, victim); err != nil {
			t.Error(err)
		}
		victim.node.Kill()
	})
}

// checkFullDisk fills the disk while clients write.
func (w *witness) checkFullDisk(ctx context.Context, t *testing.T, victim client, disk *smallDisk, l *load) {
	if err := disk.fill(64 << 10); err != nil {
		t.Fatal(err)
	}
	(<-w.run(ctx, victim.node)).expectExit(t, []int{1, 75}, "no space left on device", "make room")
	(<-w.run(ctx, victim.node)).expectExit(t, []int{1, 75}, "no space left on device", "make room")
	if !l.makesProgress() {
		t.Error("the other nodes make no progress")
	}
	if err := disk.freeSpace(); err != nil {
		t.Fatal(err)
	}
	if err := victim.node.Start(); err != nil {
		t.Fatal(err)
	}
	if err := w.waitOpen(ctx, victim); err != nil {
		t.Fatal(err)
	}
}

// noRoomForSnapshot checks that a failed backup leaves the node running and no files behind. No client writes,
// but an election may stop the node; the attempt is then repeated.
func (w *witness) noRoomForSnapshot(ctx context.Context, t *testing.T, victim client, disk *smallDisk, l *load) {
	defer w.ExpectExit(victim.node.ID, "no space left on device")()
	for range 5 {
		if err := w.makeLeader(ctx, l, victim); err != nil {
			t.Fatal(err)
		}
		if err := disk.fill(0); err != nil {
			t.Fatal(err)
		}
		_, failed := victim.takeBackup(ctx)
		err := w.waitOpen(ctx, victim)
		left, _ := filepath.Glob(filepath.Join(disk.dir, "snapshots", "*.tmp"))
		if emptied := disk.freeSpace(); emptied != nil {
			t.Fatal(emptied)
		}
		if err != nil {
			if err := victim.node.Start(); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if failed == nil || !strings.Contains(failed.Error(), "no space left on device") {
			t.Errorf("backup on a full disk: %v", failed)
		}
		if len(left) > 0 {
			t.Errorf("left %v", left)
		}
		if _, err := victim.takeBackup(ctx); err != nil {
			t.Errorf("backup after freeing space: %v", err)
		}
		return
	}
	t.Error("an election interrupted every attempt")
}
