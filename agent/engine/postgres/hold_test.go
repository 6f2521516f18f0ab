//go:build linux

package postgres

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

// newPair returns a running primary that holds commits for a running mirror, and a table.
func newPair(t *testing.T, change ...func(*Config)) (a, b *host) {
	t.Helper()
	a, b = newHosts(t, change...)
	a.serve(b)
	b.follows(a)
	a.mustExec("create table t (n int)")
	return a, b
}

// freezeReceiver suspends the process by which a mirror receives, as a hanging disk would.
func (h *host) freezeReceiver() (thaw func()) {
	h.t.Helper()
	pid := number(h.t, h.queryValue("select pid from pg_stat_wal_receiver"))
	check(h.t, unix.Kill(pid, unix.SIGSTOP))
	return func() { check(h.t, unix.Kill(pid, unix.SIGCONT)) }
}

// TestHold goes from released to held under load and back: clients commit on during the proof, a held commit must wait
// for the mirror, and a release must let go of it.
func TestHold(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.ReleaseCommits(within(t, ample)))

	// A client commits all the time and notes its longest wait.
	load := a.newClient()
	var worst atomic.Int64
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			began := time.Now()
			if err := load.exec("insert into t values (1)", ample); err != nil {
				stopped <- err
				return
			}
			worst.Store(max(worst.Load(), int64(time.Since(began))))
		}
	}()
	began := time.Now()
	check(t, a.HoldCommits(within(t, ample), b.peer()))
	took := time.Since(began)
	close(stop)
	check(t, <-stopped)
	t.Logf("hold proved in %v; the longest commit meanwhile took %v", took, time.Duration(worst.Load()))
	if got := a.observeState(); got.Commits != engine.CommitsHeld || !got.Mirror.Attached {
		t.Fatalf("after the proof: %+v", got)
	}

	thaw := b.freezeReceiver()
	defer thaw()
	waiting := a.newClient()
	acknowledged := make(chan error, 1)
	go func() { acknowledged <- waiting.exec("insert into t values (2)", ample) }()
	select {
	case err := <-acknowledged:
		t.Fatalf("acknowledged without the mirror: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	began = time.Now()
	check(t, a.ReleaseCommits(within(t, ample)))
	check(t, <-acknowledged)
	t.Logf("released in %v", time.Since(began))
	if got := a.observeState(); got.Commits != engine.CommitsAlone {
		t.Fatalf("after the release: %+v", got)
	}
}

// TestHoldWithoutMirror: a hold is proved also when no mirror is there, and asked for again it costs nothing.
func TestHoldWithoutMirror(t *testing.T) {
	thorough(t)
	a, b := newHosts(t)
	a.serve(b)
	check(t, a.ReleaseCommits(within(t, ample)))
	a.mustExec("create table t (n int)")
	check(t, a.HoldCommits(within(t, ample), b.peer()))
	a.mustWait("insert into t values (1)")
	c := a.newClient()
	checkpointer := number(t, c.queryValue("select pid from pg_stat_activity where backend_type = 'checkpointer'"))
	check(t, unix.Kill(checkpointer, unix.SIGSTOP)) // Without it nothing can be proved.
	check(t, a.HoldCommits(within(t, ample), b.peer()))
	check(t, unix.Kill(checkpointer, unix.SIGCONT))
	if n := a.queryValue("select count(*) from pg_stat_activity where application_name = '" +
		sqlconn.ProbeName + "'"); n != "0" {
		t.Errorf("%s probes left behind", n)
	}
	slot := a.queryValue("select slot_name || ' ' || (restart_lsn is not null) from pg_replication_slots")
	if slot != pgconf.ReceiverName("Sales-DB", "mirror")+" true" {
		t.Errorf("slot %q", slot)
	}
}

// TestFormerMirror: a host whose place in the pair another has taken acknowledges nothing in its name, although its
// database goes on following, and the primary keeps no log for it.
func TestFormerMirror(t *testing.T) {
	thorough(t)
	a, b := newPair(t)
	next := b.peer()
	next.Mirror, next.Host = "another", "another"
	check(t, a.HoldCommits(within(t, ample), next))
	a.mustWait("insert into t values (1)")
	if st := a.observeState(); st.Mirror.Attached {
		t.Errorf("the new mirror does not follow yet, and is taken as attached: %+v", st.Mirror)
	}
	if slots := a.queryValue("select string_agg(slot_name, ' ') from pg_replication_slots"); slots !=
		pgconf.ReceiverName("Sales-DB", "another") {
		t.Errorf("slots %s", slots)
	}
}

// TestFormerMirrorUntilTheNext: as long as commits cannot be held for a new mirror, the former one lets them go.
func TestFormerMirrorUntilTheNext(t *testing.T) {
	thorough(t)
	a, b := newPair(t)
	check(t, a.HoldCommits(within(t, ample), b.peer()))
	c := a.newClient()
	c.mustExec("alter system set synchronous_commit = 'local'")
	c.mustExec("select pg_reload_conf()")
	next := b.peer()
	next.Mirror = "another=db"
	if err := a.HoldCommits(within(t, ample), next); err == nil {
		t.Error("commits that do not wait were taken as held")
	}
	c.mustExec("alter system reset synchronous_commit")
	c.mustExec("select pg_reload_conf()")
	c.mustExec("insert into t values (1)")
	if slots := a.queryValue("select string_agg(slot_name, ' ') from pg_replication_slots where active"); slots !=
		pgconf.ReceiverName("Sales-DB", "mirror") {
		t.Errorf("slots in use: %s", slots)
	}
}

// TestHoldOverridden: settings by which commits would be acknowledged although the engine set otherwise are
// refused, with what to do, and do not leave clients waiting.
func TestHoldOverridden(t *testing.T) {
	thorough(t)
	for _, test := range []struct{ name, sql, want string }{
		{"names", "alter system set synchronous_standby_names = ''",
			"ALTER SYSTEM RESET synchronous_standby_names"},
		{"durability", "alter system set synchronous_commit = 'local'", "synchronous_commit is local"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			a.serve(b)
			check(t, a.ReleaseCommits(within(t, ample)))
			c := a.newClient()
			c.mustExec(test.sql)
			c.mustExec("select pg_reload_conf()")
			err := a.HoldCommits(within(t, ample), b.peer())
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("got %v, want %q in it", err, test.want)
			}
			if got := a.observeState(); got.Commits != engine.CommitsAlone {
				t.Errorf("a hold that failed left %v", got.Commits)
			}
			c.mustExec("create table t (n int)")
		})
	}
}
