//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func (h *host) syncsRelayLog() bool { return h.queryValue("select @@sync_relay_log") == "1" }

// TestCatchUp: a mirror stops syncing only while it is behind a primary that does not wait for it. Its position does not
// let the pair arm until it syncs again.
func TestCatchUp(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	awaitSameRows(t, a, b)
	if !b.syncsRelayLog() {
		t.Fatal("by default, the mirror acknowledges commits that are not on its disk")
	}
	b.mustExec("set global sync_relay_log = default")
	b.awaitState("syncs again after a change at run time", func(engine.State) bool { return b.syncsRelayLog() })

	a.mustExec("create table shop.large (text longtext)")
	a.mustRelease()
	b.mustExec("set global read_binlog_speed_limit = 100") // In kB/s.
	a.mustExec("insert into shop.large select repeat('x', 10000) from mysql.seq_1_to_1000")
	b.awaitState("stops syncing", func(engine.State) bool { return !b.syncsRelayLog() })
	if got := b.mustObserve(); !got.Following || b.inst.ReadMeta().Boot == "" {
		t.Errorf("in a catch-up: %+v, %+v", got, b.inst.ReadMeta())
	}

	// The mirror's agent is away, so its server acknowledges without syncing.
	check(t, b.Engine.Close())
	b.mustExec("set global read_binlog_speed_limit = 0")
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	baseline := a.awaitState("has its mirror", func(s engine.State) bool { return s.Mirror.Attached }).Position.Offset
	a.mustExec("insert into shop.t values (1, 'acknowledged')")
	got := a.awaitState("has polled the mirror", func(engine.State) bool { return a.mirror.lastReceived()[0].Sequence > baseline })
	if got.Commits != engine.CommitsHeld || got.Mirror.Flushed.Offset >= baseline || !got.Mirror.Receiving {
		t.Errorf("the pair could arm at %d, or would drop the mirror: %+v", baseline, got)
	}

	b.openEngine()
	defer b.startPolling()()
	a.awaitState("may arm", func(s engine.State) bool { return s.Mirror.Flushed.Offset > baseline })
	if !b.syncsRelayLog() || b.inst.ReadMeta().Boot != "" {
		t.Errorf("the pair could arm although the mirror does not sync: %+v", b.inst.ReadMeta())
	}
}

// TestNoCatchUpWhileCommitsWait: a mirror that lags goes on syncing if the pair may be armed.
func TestNoCatchUpWhileCommitsWait(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create table shop.large (text longtext)")
	awaitSameRows(t, a, b)
	a.mustRelease()
	check(t, b.Engine.Close()) // No round of its own may interfere.
	b.openEngine()
	b.mustExec("set global read_binlog_speed_limit = 100")
	a.mustExec("insert into shop.large select repeat('x', 10000) from mysql.seq_1_to_1000")
	for _, c := range []struct {
		primary  string
		wantSync bool
	}{
		{"rpl_semi_sync_master_enabled = on, global read_only = off", true},
		{"rpl_semi_sync_master_enabled = off, global read_only = on", true},
		{"rpl_semi_sync_master_enabled = off, global read_only = off", false},
	} {
		a.mustExec("set global " + c.primary)
		ctx := timeoutContext(t, eventTimeout)
		at, err := b.checkConn.ReplicaStatus(ctx)
		check(t, err)
		check(t, b.beginCatchUpIfBehind(ctx, b.lastRun(), at))
		if got := b.syncsRelayLog(); got != c.wantSync {
			t.Errorf("with %s, the mirror syncs: %t", c.primary, got)
		}
	}
}
