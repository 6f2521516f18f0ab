//go:build linux

package postgres

import (
	"fmt"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestExitBeforeObserve checks that Observe never reports a killed server as stopped before its exit is delivered,
// even when all CPUs are busy.
func TestExitBeforeObserve(t *testing.T) {
	startLongTest(t)
	a, b := serveAlone(t)
	for round := range 5 {
		run := a.observeState().Run
		rest := saturateCPUs(t)
		a.signalPostmaster(unix.SIGKILL)
		began := time.Now()
		eventually(t, "the server is gone", func() error {
			if state, err := a.Observe(timeoutContext(t, eventTimeout)); err != nil || state.Running {
				return fmt.Errorf("%+v, %w", state, err)
			}
			return nil
		})
		rest()
		select {
		case exit := <-a.Exits():
			t.Logf("round %d: gone after %v", round, time.Since(began))
			if exit.Run != run {
				t.Errorf("got the exit of %s, want %s", exit.Run, run)
			}
		default:
			t.Fatalf("round %d: Observe found no server, but no exit was reported", round)
		}
		a.becomePrimary(b)
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	}
}

// saturateCPUs keeps every CPU busy until it is stopped.
func saturateCPUs(t *testing.T) (rest func()) {
	t.Helper()
	var all []*exec.Cmd
	for range 3 * runtime.NumCPU() {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		cmd.Dir = testbed.dir
		check(t, cmd.Start())
		// Without root they have the same priority as the test.
		_ = unix.Setpriority(unix.PRIO_PROCESS, cmd.Process.Pid, -5)
		all = append(all, cmd)
	}
	return func() {
		for _, cmd := range all {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}
}
