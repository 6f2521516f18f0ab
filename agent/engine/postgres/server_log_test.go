//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

// TestStartFails checks that the error of a failed start includes the cause and the hint from the server log.
func TestStartFails(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t)
	fails := func(want ...string) {
		t.Helper()
		err := a.becomeStandby(timeoutContext(t, eventTimeout))
		var failed *postmaster.StartFailed
		if !errors.As(err, &failed) {
			t.Fatalf("the start returned %v", err)
		}
		for _, part := range want {
			if !strings.Contains(failed.Cause, part) {
				t.Errorf("%q is not in %q", part, failed.Cause)
			}
		}
	}
	a.editConfig().Settings = map[string]string{"shared_preload_libraries": "none_such"}
	fails("none_such", "No such file")
	a.editConfig().Settings = map[string]string{"work_mem": "much", "logging_collector": "on"}
	fails("work_mem", "contains errors")
	a.editConfig().Settings = map[string]string{"logging_collector": "on"}
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", a.cfg.Listen)
	check(t, err)
	fails("Address already in use", "Is another postmaster already running")
	check(t, taken.Close())
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
}

// TestForeignPid checks that stale lock files whose PID belongs to another process do not prevent a start.
func TestForeignPid(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t)
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	names := []string{a.inst.Path("postmaster.pid"),
		filepath.Join(a.cfg.SocketDir, ".s.PGSQL."+a.inst.ListenPort()+".lock")}
	left := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		check(t, err)
		left[name] = string(text)
	}
	a.crashServer()
	other := exec.CommandContext(t.Context(), "sleep", "60")
	other.Dir = testbed.dir
	other.SysProcAttr = &syscall.SysProcAttr{Credential: a.user.Credential}
	check(t, other.Start())
	t.Cleanup(func() { _ = other.Process.Kill(); _ = other.Wait() })
	for name, text := range left {
		_, rest, _ := strings.Cut(text, "\n")
		check(t, os.WriteFile(name, fmt.Appendf(nil, "%d\n%s", other.Process.Pid, rest), 0o600))
		check(t, os.Chown(name, a.user.UID, a.user.GID))
	}
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	a.crashServer()

	// A kernel thread has no command line, just like an exiting server.
	const kernelThread = 2
	for name, text := range left {
		_, rest, _ := strings.Cut(text, "\n")
		check(t, os.WriteFile(name, fmt.Appendf(nil, "%d\n%s", kernelThread, rest), 0o600))
		check(t, os.Chown(name, a.user.UID, a.user.GID))
	}
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
}
