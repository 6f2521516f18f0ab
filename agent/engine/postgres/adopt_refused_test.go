//go:build linux

package postgres

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// readGateFiles returns the restart gate's files in the data directory, with their contents.
func (h *host) readGateFiles() map[string]string {
	h.t.Helper()
	found := map[string]string{}
	for _, name := range []string{"postgresql.conf", "postmaster.opts", pgconf.StandbySignal, pgconf.RestFile,
		postmaster.AdoptedFile} {
		text, err := os.ReadFile(h.inst.Path(name))
		if err == nil {
			found[name] = "there: " + string(text)
		}
	}
	return found
}

// assertUnchanged checks that a primary runs unchanged and acknowledges commits, even after a manual reload.
func (h *host) assertUnchanged(first engine.State, reload func()) {
	h.t.Helper()
	if got := h.observeState(); got.Run != first.Run || got.Role != engine.RolePrimary {
		h.t.Fatalf("the server was changed: %+v", got)
	}
	reload()
	time.Sleep(100 * time.Millisecond) // A client cannot observe the end of a reload that changes nothing.
	c := h.newClient()
	if got := c.queryValue("show synchronous_standby_names"); got != pgconf.NotHeld {
		h.t.Errorf("commits are held for %q", got)
	}
	if err := c.exec("create table went_on (n int)", eventTimeout); err != nil {
		h.t.Errorf("a commit after a reload: %v", err)
	}
}

// TestAdoptRefused checks that a refused adoption leaves no trace of the restart gate, which would hold all
// commits after the next reload and make the next start a standby.
func TestAdoptRefused(t *testing.T) {
	startLongTest(t)
	overridden := "synchronous_standby_names = ''"
	for name, way := range map[string]struct {
		gated   bool   // has the agent's include line from an earlier time
		later   string // added by the administrator while it runs
		unfit   bool   // for adoption without a restart
		wantErr string
	}{
		"cannot be started":    {later: "data_directory = '/nowhere'", unfit: true, wantErr: "make them the same"},
		"overridden":           {gated: true, later: overridden, wantErr: "is set last in"},
		"overridden and unfit": {gated: true, later: overridden, unfit: true, wantErr: "restart gate is open"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			first := a.startedByHand()
			if way.gated {
				check(t, a.ensureGate())
				check(t, os.Remove(a.inst.Path(pgconf.StandbySignal)))
			}
			check(t, appendText(a.inst.Path("postgresql.conf"), way.later+"\n"))
			if way.unfit {
				a.editConfig().Listen = "127.0.0.1:1"
			}
			before := a.readGateFiles()
			err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer())
			if err == nil || !strings.Contains(err.Error(), way.wantErr) {
				t.Errorf("%v", err)
			}
			sameFiles(t, before, a.readGateFiles())
			a.assertUnchanged(first, func() { a.byHand("reload") })
		})
	}
}

// TestAdoptCrashSetting checks that a server with restart_after_crash = on is not adopted.
func TestAdoptCrashSetting(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	first := a.startedByHand()
	check(t, a.ensureGate())
	check(t, os.Remove(a.inst.Path(pgconf.StandbySignal)))
	check(t, appendText(a.inst.Path("postgresql.conf"), "restart_after_crash = on\n"))
	err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer())
	if !errors.Is(err, errGateOpen) || !strings.Contains(err.Error(), "restart_after_crash") {
		t.Errorf("%v", err)
	}
	if got := a.observeState(); got.Run != first.Run {
		t.Errorf("it was restarted: %+v", got)
	}
}

// TestAdoptInterrupted checks that an adoption canceled between installing the gate and reloading leaves nothing
// behind, also in Debian's layout.
func TestAdoptInterrupted(t *testing.T) {
	startLongTest(t)
	a := newDebian(t, newBase(t), "a", "")
	first, before, gate := a.observeState(), readFiles(t, a.etc), a.readGateFiles()
	r, err := a.currentRun()
	check(t, err)
	check(t, a.cacheAdoptedSettings(timeoutContext(t, eventTimeout), r)) // The queries that adoption runs first.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.adoptFiles(ctx, r, pgconf.NotHeld); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	sameFiles(t, before, readFiles(t, a.etc))
	sameFiles(t, gate, a.readGateFiles())
	if r.Governed() || filesys.Exists(a.inst.Path(pgconf.AgentDir)) {
		t.Error("it counts as adopted, or something is left in the data directory")
	}
	a.assertUnchanged(first, func() { a.ctl(t, "reload") })
}

// TestAdoptBusy checks that a server that reloads too late is not restarted and does not hold commits after that
// reload. The next call resumes the adoption.
func TestAdoptBusy(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	first := a.startedByHand()
	r, err := a.currentRun()
	check(t, err)
	_, err = a.actionConn.InRecovery(timeoutContext(t, eventTimeout), r) // A stopped postmaster makes no new connections.
	check(t, err)
	a.signalPostmaster(unix.SIGSTOP)
	err = a.Promote(timeoutContext(t, eventTimeout), b.asPeer())
	a.signalPostmaster(unix.SIGCONT)
	if !errors.Is(err, sqlconn.ErrNotTaken) {
		t.Errorf("%v", err)
	}
	a.assertUnchanged(first, func() { a.byHand("reload") })
	a.becomePrimary(b)
	if got := a.observeState(); got.Run != first.Run || got.Commits != engine.CommitsHeld {
		t.Errorf("the next call: %+v", got)
	}
	if got := a.newClient().queryValue("show restart_after_crash"); got != "off" {
		t.Errorf("restart_after_crash is %s", got)
	}
}

// TestAdoptFencedUndo checks that a fenced server keeps its gate even if the call that installed it fails.
func TestAdoptFencedUndo(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t)
	a.startedByHand()
	r, err := a.currentRun()
	check(t, err)
	err = a.tryGate(t.Context(), r, func() error {
		check(t, a.ensureGate())
		a.fence()
		return engine.ErrFenced
	})
	if !errors.Is(err, engine.ErrFenced) {
		t.Errorf("%v", err)
	}
	if got := a.gateFiles(); got != wholeGate && got != pgconf.StandbySignal+" "+pgconf.RestFile+" include" {
		t.Errorf("fenced, and gated by %q", got)
	}
}

// TestAdoptLockOrder checks that cleanup after a finished run does not deadlock with LetGo, which looks up the
// server while it holds the gate's lock. A run adopted in the meantime keeps its settings.
func TestAdoptLockOrder(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.startedByHand()
	a.becomePrimary(b)
	a.forgetAdopted()
	if !filesys.Exists(a.inst.Path(postmaster.AdoptedFile)) {
		t.Error("the settings of the adopted run were removed")
	}
	a.gating.Lock() // As removeGate does.
	a.byHand("-w", "-m", "fast", "-o", a.handOptions(), "restart")
	lookupDone := make(chan struct{})
	go func() {
		defer close(lookupDone)
		_, _ = a.Observe(timeoutContext(t, eventTimeout))
	}()
	time.Sleep(300 * time.Millisecond) // Give it time to block.
	asked := make(chan error, 1)
	go func() {
		files, err := dbuser.Open(a.Engine.cfg.DataDir, a.user)
		if err != nil {
			asked <- err
			return
		}
		defer files.Close()
		steps := a.gateRemovalSteps(files, nil, "")
		asked <- steps[len(steps)-1]()
	}()
	select {
	case err := <-asked:
		if err == nil || !strings.Contains(err.Error(), "started or exited in the meantime") {
			t.Errorf("%v", err)
		}
	case <-time.After(eventTimeout):
		t.Error("deadlock between the server lookup and the gate's lock")
	}
	a.gating.Unlock()
	<-lookupDone
}
