//go:build linux

package postgres

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// newPair returns a running primary that holds commits for a running mirror, and a table.
func newPair(t *testing.T, change ...func(*Config)) (a, b *host) {
	t.Helper()
	a, b = newHosts(t, change...)
	a.becomePrimary(b)
	b.becomeMirror(a)
	a.mustExec("create table t (n int)")
	return a, b
}

// freezeReceiver suspends the mirror's WAL receiver to simulate a hung disk.
func (h *host) freezeReceiver() (thaw func()) {
	h.t.Helper()
	pid := parseNumber(h.t, h.queryValue("select pid from pg_stat_wal_receiver"))
	check(h.t, unix.Kill(pid, unix.SIGSTOP))
	return func() { check(h.t, unix.Kill(pid, unix.SIGCONT)) }
}

// TestHold holds and releases commits under load. Clients keep committing during the verification, a held commit
// waits for the mirror, and a release completes it.
func TestHold(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))

	// A client commits continuously and records its longest wait.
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
			if err := load.exec("insert into t values (1)", eventTimeout); err != nil {
				stopped <- err
				return
			}
			worst.Store(max(worst.Load(), int64(time.Since(began))))
		}
	}()
	began := time.Now()
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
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
	go func() { acknowledged <- waiting.exec("insert into t values (2)", eventTimeout) }()
	select {
	case err := <-acknowledged:
		t.Fatalf("acknowledged without the mirror: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	began = time.Now()
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-acknowledged)
	t.Logf("released in %v", time.Since(began))
	if got := a.observeState(); got.Commits != engine.CommitsAlone {
		t.Fatalf("after the release: %+v", got)
	}
}

// TestHoldWithoutMirror checks that a hold can be verified without a mirror, and that repeating it does no work.
func TestHoldWithoutMirror(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create table t (n int)")
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	a.mustWait("insert into t values (1)")
	c := a.newClient()
	checkpointer := parseNumber(t, c.queryValue("select pid from pg_stat_activity where backend_type = 'checkpointer'"))
	check(t, unix.Kill(checkpointer, unix.SIGSTOP)) // Verification is impossible without the checkpointer.
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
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

// TestFormerMirror checks that a replaced mirror cannot acknowledge commits although it keeps streaming, and that
// the primary retains no WAL for it.
func TestFormerMirror(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	next := b.asPeer()
	next.Mirror, next.Host = "another", "another"
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), next))
	a.mustWait("insert into t values (1)")
	if st := a.observeState(); st.Mirror.Attached {
		t.Errorf("the new mirror counts as attached before it streams: %+v", st.Mirror)
	}
	// A call gives the drop only formerSlotTimeout, which a busy machine can exceed. The next call retries it.
	a.awaitState("has only the new mirror's slot", func(engine.State) bool {
		check(t, a.HoldCommits(timeoutContext(t, eventTimeout), next))
		return a.queryValue("select string_agg(slot_name, ' ') from pg_replication_slots") ==
			pgconf.ReceiverName("Sales-DB", "another")
	})
}

// TestFormerMirrorUntilTheNext checks that the former mirror acknowledges commits until they can be held for the
// new one.
func TestFormerMirrorUntilTheNext(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	c := a.newClient()
	c.mustExec("alter system set synchronous_commit = 'local'")
	c.mustExec("select pg_reload_conf()")
	next := b.asPeer()
	next.Mirror = "another=db"
	if err := a.HoldCommits(timeoutContext(t, eventTimeout), next); err == nil {
		t.Error("commits count as held but do not wait")
	}
	c.mustExec("alter system reset synchronous_commit")
	c.mustExec("select pg_reload_conf()")
	c.mustExec("insert into t values (1)")
	if slots := a.queryValue("select string_agg(slot_name, ' ') from pg_replication_slots where active"); slots !=
		pgconf.ReceiverName("Sales-DB", "mirror") {
		t.Errorf("slots in use: %s", slots)
	}
}

// TestHoldOverridden checks that settings that would defeat a hold are refused with a remedy, and leave no
// clients waiting.
func TestHoldOverridden(t *testing.T) {
	startLongTest(t)
	for _, test := range []struct{ name, sql, want string }{
		{"names", "alter system set synchronous_standby_names = ''",
			"ALTER SYSTEM RESET synchronous_standby_names"},
		{"durability", "alter system set synchronous_commit = 'local'", "synchronous_commit is local"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			a.becomePrimary(b)
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			c := a.newClient()
			c.mustExec(test.sql)
			c.mustExec("select pg_reload_conf()")
			err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer())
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
