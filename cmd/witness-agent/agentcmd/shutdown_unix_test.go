//go:build unix

package agentcmd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"
)

// fakeAgent runs until it is stopped, and returns errShutDown after ShutDown.
type fakeAgent struct {
	restartErr error
	hostStops  bool
	shutDown   chan struct{}
}

var errShutDown = errors.New("shut down")

func (a fakeAgent) ShutDown()                               { close(a.shutDown) }
func (a fakeAgent) HostIsShuttingDown(context.Context) bool { return a.hostStops }
func (a fakeAgent) CheckRestart() error                     { return a.restartErr }
func (a fakeAgent) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-a.shutDown:
		return errShutDown
	}
}

func TestLoneNodeRefusesFirstSignal(t *testing.T) {
	alone := errors.New("alone")
	for name, c := range map[string]struct {
		agent  fakeAgent
		second syscall.Signal // 0: the first one is enough
		want   error
	}{
		"not alone":          {},
		"host shuts down":    {fakeAgent{restartErr: alone, hostStops: true}, 0, errShutDown},
		"signal is repeated": {fakeAgent{restartErr: alone}, syscall.SIGTERM, nil},
		"shutdown follows":   {fakeAgent{restartErr: alone}, syscall.SIGUSR1, errShutDown},
	} {
		c.agent.shutDown = make(chan struct{})
		signaled, cancel := context.WithCancel(t.Context())
		cancel()
		lines, log := io.Pipe()
		ended := make(chan error, 1)
		go func() {
			defer log.Close()
			ended <- runUntilStopped(signaled, c.agent, slog.New(slog.NewTextHandler(log, nil)))
		}()
		if line, _ := bufio.NewReader(lines).ReadString('\n'); strings.Contains(line, "why=alone") != (c.second != 0) {
			t.Fatalf("%s: the log has %q", name, line)
		}
		if err := syscall.Kill(syscall.Getpid(), c.second); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
