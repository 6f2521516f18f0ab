package lab

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// listGuards returns the host's watchdog processes.
func listGuards(h *Host) []int {
	return slices.DeleteFunc(h.listPIDs(), func(pid int) bool {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return !bytes.Contains(line, []byte("\x00fence\x00guard\x00"))
	})
}

// awaitNewGuard waits until the host has one watchdog process, other than the former, and that has been told its task.
func awaitNewGuard(t *testing.T, h *Host, former int) (pid int) {
	t.Helper()
	await(t, "one new watchdog process", func() bool {
		if pids := listGuards(h); len(pids) == 1 {
			pid = pids[0]
		}
		return pid != 0 && pid != former
	})
	time.Sleep(2 * time.Second) // a process that ends sooner counts as broken
	return pid
}

// TestWatchdogProcess runs agents without a supervisor's watchdog. The old primary's server must be gone by the time
// the new one commits, so that neither a flushed packet filter nor a Unix socket leads to it.
func TestWatchdogProcess(t *testing.T) {
	need.Time(t)
	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			l := startLab(t, Spec{Options: Options{Engine: engine, Namespaces: true}})
			a, b := l.Pair.Hosts[0], l.Pair.Hosts[1]
			clients := startWriters(t, l)
			server, err := a.engine.serverPID()
			must(t, err)

			guard := awaitNewGuard(t, a, 0)
			for _, end := range []func(){
				a.RestartAgent, a.KillAgent,
				func() { must(t, syscall.Kill(guard, syscall.SIGKILL)) },
				func() { must(t, syscall.Kill(guard, syscall.SIGSTOP)) },
			} {
				end()
				guard = awaitNewGuard(t, a, guard)
			}
			if now, err := a.engine.serverPID(); err != nil || now != server {
				t.Fatalf("the server was %d, and is %d after the restarts: %v", server, now, err)
			}

			a.FreezeAgent()
			must(t, a.FlushFilter())
			awaitCommit(t, clients, b)
			if pids := a.databasePids(); len(pids) > 0 {
				t.Errorf("the server of the frozen agent still runs: %v", pids)
			}
			a.ThawAgent()
			awaitHealthy(t, l)

			b.KeepDown()
			signalAll(listGuards(b), syscall.SIGTERM) // as killall does
			b.RestartAgent()
			must(t, b.FlushFilter())
			awaitCommit(t, clients, a)
			if pids := b.databasePids(); len(pids) > 0 {
				t.Errorf("the server of the stopped agent still runs: %v", pids)
			}
			await(t, "the exit of the watchdog process", func() bool { return len(listGuards(b)) == 0 })
			b.LetStart()
			awaitHealthy(t, l)
			must(t, clients.Check(t.Context()).Err())
		})
	}
}
