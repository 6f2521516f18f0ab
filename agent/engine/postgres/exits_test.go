//go:build linux

package postgres

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

// awaitExitReport waits for a server's exit, which is delivered without a call to Observe.
func (h *host) awaitExitReport(since time.Time) engine.Exit {
	h.t.Helper()
	select {
	case exit := <-h.Exits():
		h.t.Logf("%s: noticed in %v: %s", h.name, time.Since(since), exit.Reason)
		return exit
	case <-time.After(eventTimeout):
		h.t.Fatal("the exit was not reported")
	}
	return engine.Exit{}
}

// TestExits checks that an exit is reported immediately, however the server was started, and that a backend crash
// stops the server.
func TestExits(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	run := a.observeState().Run
	began := time.Now()
	a.signalPostmaster(unix.SIGKILL)
	if exit := a.awaitExitReport(began); exit.Run != run || exit.Stopped {
		t.Errorf("run %s was killed, got %+v", run, exit)
	}
	if got := a.observeState(); got.Running {
		t.Errorf("after the exit: %+v", got)
	}

	// The next agent adopts what this one started.
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	run = a.observeState().Run
	check(t, a.Engine.Close())
	a.openEngine()
	if got := a.observeState(); got.Run != run || got.Role != engine.RoleMirror {
		t.Fatalf("run %s is %+v after the agent's restart", run, got)
	}
	pid := parseNumber(t, a.newClient().queryValue("select pg_backend_pid()"))
	began = time.Now()
	check(t, unix.Kill(pid, unix.SIGKILL))
	if exit := <-a.Exits(); exit.Run != run || exit.Stopped {
		t.Errorf("run %s crashed, got %+v", run, exit)
	}
	t.Logf("a crashed backend ended an adopted server in %v", time.Since(began))

	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	a.byHand("-m", "fast", "stop")
	if exit := <-a.Exits(); !exit.Stopped {
		t.Errorf("after a manual stop: %+v", exit)
	}

	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	select {
	case exit := <-a.Exits():
		t.Errorf("a stop that the agent asked for was delivered: %+v", exit)
	default:
	}
}

// TestAdopt checks that a second engine takes over a running primary without disturbing it.
func TestAdopt(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	c := a.newClient()
	check(t, a.Engine.Close())
	a.openEngine()
	got := a.observeState()
	if got.Role != engine.RolePrimary || got.Commits != engine.CommitsUnknown {
		t.Fatalf("adopted: %+v", got)
	}
	c.mustExec("insert into t values (1)")
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	if again := a.observeState(); again.Commits != engine.CommitsHeld || again.Run != got.Run {
		t.Fatalf("held after the adoption: %+v", again)
	}
	c.mustExec("insert into t values (2)")
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
}
