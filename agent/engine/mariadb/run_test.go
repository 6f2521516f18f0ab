//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/test/mariadbtest"
)

func (h *host) awaitExit() engine.Exit {
	h.t.Helper()
	select {
	case exit := <-h.Exits():
		return exit
	case <-time.After(eventTimeout):
		h.t.Fatal("the exit was not reported")
	}
	return engine.Exit{}
}

// startManually starts the server without the agent.
func (h *host) startManually(environment ...string) {
	h.t.Helper()
	cmd := exec.Command(testbed.base+"/sbin/mariadbd", "--defaults-file="+h.cfg.ConfigFile,
		"--innodb-buffer-pool-size=16M",
		"--innodb-log-file-size=8M")
	cmd.Dir, cmd.Env = "/", append(h.user.Environment(), environment...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: h.user.Credential, Setsid: true}
	check(h.t, cmd.Start())
	go func() { _ = cmd.Wait() }()
	h.awaitState("runs", func(s engine.State) bool { return s.Role != engine.RoleNone })
}

// TestExits: an exit is reported at once, however the server was started, along with whether it was clean.
func TestExits(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	run := a.mustObserve().Run
	began := time.Now()
	a.crash()
	if exit := a.awaitExit(); exit.Run != run || exit.Stopped {
		t.Errorf("run %s was killed, got %+v", run, exit)
	}
	t.Logf("reported after %v", time.Since(began))
	a.awaitState("stopped", func(s engine.State) bool { return !s.Running && s.SystemID != "" && s.Position.Offset > 0 })
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, a.Engine.Close())
	a.openEngine()
	a.mustExec("shutdown")
	if exit := a.awaitExit(); !exit.Stopped {
		t.Errorf("clean shutdown, got %+v", exit)
	}
	a.becomePrimary(b)
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	select {
	case exit := <-a.Exits():
		t.Errorf("a stop that the agent requested was reported: %+v", exit)
	default:
	}
}

// TestFence: no commit is acknowledged after Fence returns, even by a suspended server, and running calls are
// interrupted.
func TestFence(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	w := a.startWriters(8, 0)
	eventually(t, "rows", func() error { return atLeast(w.count(), 50) })
	began := time.Now()
	check(t, a.Fence(timeoutContext(t, eventTimeout)))
	took := time.Since(began)
	count := w.count()
	if took > 300*time.Millisecond {
		t.Errorf("it took %v", took)
	}
	// Each writer may have one acknowledgment that it has not recorded yet.
	if acknowledged := w.stopWriters(); len(acknowledged) > count+8 {
		t.Errorf("%d rows were acknowledged afterwards", len(acknowledged)-count)
	}
	t.Logf("fenced in %v", took)
	r, err := b.findServer()
	check(t, err)
	check(t, unix.Kill(r.PID, unix.SIGSTOP))
	eventually(t, "seen to be suspended", func() error {
		if _, err := b.Observe(timeoutContext(t, time.Second)); !errors.Is(err, engine.ErrHung) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	check(t, b.Fence(timeoutContext(t, eventTimeout)))
	ended := make(chan error, 1)
	go func() { ended <- b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil) }()
	eventually(t, "fenced in a call", func() error {
		check(t, b.Fence(timeoutContext(t, eventTimeout)))
		select {
		case err := <-ended:
			if err == nil {
				t.Error("it follows a primary that does not run")
			}
			return nil
		default:
			return errors.New("the call is still running")
		}
	})
}

// TestByHand: a manually started server is read-only until the agent promotes it.
func TestByHand(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create or replace user app identified by 'app'", "grant select, insert on shop.* to app")
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into shop.t values (1, 'app')")
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.startManually()
	if got := a.mustObserve(); got.Role != engine.RoleMirror || got.Following {
		t.Errorf("started by hand: %+v", got)
	}
	if err := a.openClient("app").ExecAll(timeoutContext(t, eventTimeout),
		"insert into shop.t values (2, 'app')"); !sqlconn.HasCode(err, 1290) {
		t.Errorf("a client wrote: %v", err)
	}
	b.mustExec("stop slave") // The mirror would acknowledge the commit.
	a.startWaitingCommit("insert into shop.t values (3, 'root')")
	a.crash()
	a.startManually()
	a.becomePrimary(b)
	if got := a.mustObserve(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsHeld {
		t.Errorf("adopted: %+v", got)
	}
	b.becomeMirror(a)
	b.wantFinding(a.asPeer(), "", "") // Replication is encrypted and verified.
	a.awaitState("the mirror is back", func(s engine.State) bool { return s.Mirror.Attached })
	check(t, a.openClient("app").ExecAll(timeoutContext(t, eventTimeout), "insert into shop.t values (4, 'app')"))

	// Without the pair, it starts as an ordinary primary.
	check(t, a.LetGo(timeoutContext(t, eventTimeout)))
	check(t, a.openClient("app").ExecAll(timeoutContext(t, eventTimeout), "insert into shop.t values (5, 'app')"))
	a.mustExec("shutdown")
	a.awaitExit()
	a.startManually()
	if got := a.mustObserve(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsAlone {
		t.Errorf("after LetGo: %+v", got)
	}
	check(t, a.openClient("app").ExecAll(timeoutContext(t, eventTimeout), "insert into shop.t values (6, 'app')"))
}

// TestAdopt checks that a freshly installed server without a binlog is restarted once and stays the primary.
func TestAdopt(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.startManually()
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20)) engine=InnoDB",
		"insert into shop.t values (1, 'before')")
	if got := a.mustObserve(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsAlone || got.SystemID == "" {
		t.Errorf("before its pair: %+v", got)
	}
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.becomeMirror(a)
	a.holdFor(b)
	awaitSameRows(t, a, b)
	// Data of another database are not touched.
	_, c := newHosts(t)
	check(t, mariadbtest.Init(t.Context(), testbed.base, c.cfg.DataDir))
	if err := c.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil); !errors.Is(err, engine.ErrForeign) ||
		!strings.Contains(err.Error(), "empty the directory") {
		t.Errorf("unknown data: %v", err)
	}
}
