//go:build linux

package postgres

import (
	"errors"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestReleaseBusy checks that waiting commits are released while the checkpointer, which normally does that, is
// busy. This includes commits that start waiting later. Afterwards commits can be held again.
func TestReleaseBusy(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	thaw := b.freezeReceiver()
	watch := a.newClient()
	checkpointer := parseNumber(t,
		watch.queryValue("select pid from pg_stat_activity where backend_type = 'checkpointer'"))
	var clients sync.WaitGroup
	for range 5 {
		c := a.newClient()
		clients.Go(func() {
			for range 20 {
				if err := c.exec("insert into t values (1)", eventTimeout); err != nil {
					t.Error(err)
				}
			}
		})
	}
	eventually(t, "all commits wait", func() error {
		if n := watch.queryValue("select count(*) from pg_stat_activity where wait_event = 'SyncRep'"); n != "5" {
			return errors.New(n)
		}
		return nil
	})
	check(t, unix.Kill(checkpointer, unix.SIGSTOP))
	released := make(chan error, 1)
	go func() { released <- a.ReleaseCommits(timeoutContext(t, 2*eventTimeout)) }()
	clients.Wait()
	select {
	case err := <-released:
		t.Errorf("released before the checkpointer reloaded: %v", err)
	default:
	}
	check(t, unix.Kill(checkpointer, unix.SIGCONT))
	check(t, <-released)
	began := time.Now()
	watch.mustExec("insert into t values (2)")
	t.Logf("a commit took %v meanwhile", time.Since(began))

	thaw()
	a.awaitState("mirror is back", func(s engine.State) bool { return s.Mirror.Attached })
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	b.freezeReceiver()
	a.mustWait("insert into t values (3)")
}

// TestReleaseOverridden checks that a setting after the agent's include, which opens the restart gate, does not
// keep a primary without a mirror from releasing commits.
func TestReleaseOverridden(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, appendText(a.inst.Path("postgresql.conf"), "synchronous_standby_names = 'reports'\n"))
	a.mustExec("select pg_reload_conf()")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.mustWait("insert into t values (1)")
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into t values (2)")
}
