//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// TestLogicalSlots checks that a former primary's logical slots are dropped before they can harm it as a mirror.
// With slot synchronization (PostgreSQL 17 and later), a subscriber finds its slot on each new primary.
func TestLogicalSlots(t *testing.T) {
	startLongTest(t)
	major := findTestedMajor(t)
	synced := major >= 17
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{"wal_level": "logical"}
		if synced {
			c.Settings["sync_replication_slots"], c.Settings["hot_standby_feedback"] = "on", "on"
		}
	})
	a.becomePrimary(b)
	b.becomeMirror(a)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	c := a.newClient()
	c.mustExec("create table t (n int)")
	if synced {
		c.mustExec("select pg_create_logical_replication_slot('subscriber', 'pgoutput', false, false, true)")
	} else {
		c.mustExec("select pg_create_logical_replication_slot('subscriber', 'pgoutput')")
	}
	// Its subscribers go to the new primary.
	c.mustExec("select pg_create_logical_replication_slot('left', 'test_decoding')")
	slots := func(h *host) string {
		return h.queryValue("select coalesce(string_agg(slot_name, ','), '') from pg_replication_slots " +
			"where slot_type = 'logical'")
	}
	for _, pair := range [][2]*host{{a, b}, {b, a}} {
		from, to := pair[0], pair[1]
		if synced {
			eventually(t, "the slot is synchronized", func() error {
				// The sync worker marks a slot as ready once the primary's slot has advanced.
				from.mustExec("insert into t values (0); checkpoint")
				from.mustExec("select pg_replication_slot_advance('subscriber', pg_current_wal_lsn())")
				if got := to.queryValue("select count(*) from pg_replication_slots where slot_name = 'subscriber' and " +
					"not coalesce((to_jsonb(pg_replication_slots) ->> 'temporary')::bool, false)"); got != "1" {
					return errors.New(got)
				}
				return nil
			})
		}
		_, err := from.HandOver(timeoutContext(t, eventTimeout), to.asPeer())
		check(t, err)
		to.becomePrimary(from)
		from.rejoin(to)
		if got := slots(to); (synced || major == 16 && to == a) != strings.Contains(got, "subscriber") {
			t.Errorf("the new primary's slots: %q", got)
		}
		// From 16 on a mirror can serve a logical slot, so one without failover stays until a person drops it.
		if got := slots(from); major == 15 && got != "" || major > 15 && from == a && !strings.Contains(got, "left") {
			t.Errorf("the former primary's slots: %q", got)
		}
		for _, sql := range []string{"insert into t select generate_series(1, 1000)", "vacuum full t", "checkpoint"} {
			to.mustExec(sql)
		}
		if !synced && to == b {
			to.mustExec("select pg_create_logical_replication_slot('subscriber', 'pgoutput')")
		}
		if got := from.observeState(); !got.Following {
			t.Errorf("the former primary: %+v", got)
		}
	}
}

func findTestedMajor(t *testing.T) int {
	text, err := os.ReadFile(filepath.Join(templateDir(t, "one"), "PG_VERSION"))
	check(t, err)
	return instance.MajorOf(string(text))
}

// awaitSlotWarning waits for a warning with the given code, whose text or remedy contains part.
func (h *host) awaitSlotWarning(code, part string) {
	h.awaitState(code+" with "+part, func(s engine.State) bool {
		h.warnings.Expire()
		return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool {
			return w.Code == code && strings.Contains(w.Text+w.Remedy, part)
		})
	})
}

// TestLogicalConsumers checks that the consumer of a failover slot waits for the mirror exactly while commits do, and
// that slots which would not survive a failover are reported.
func TestLogicalConsumers(t *testing.T) {
	t.Parallel()
	level := "logical"
	if findTestedMajor(t) >= 19 { // A logical slot turns logical decoding on.
		level = "replica"
	}
	a, b := newHosts(t, withSettings(map[string]string{"wal_level": level}))
	a.becomePrimary(b)
	a.mustExec("select pg_create_logical_replication_slot('ordinary', 'test_decoding')")
	a.awaitSlotWarning("logical_slots", "(ordinary)")
	if !checks.HasFailoverSlots(a.inst) {
		return
	}
	a.mustExec("select pg_create_logical_replication_slot('cdc', 'test_decoding', failover => true)")
	b.becomeMirror(a)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	b.awaitSlotWarning("logical_slot_not_synchronized", "sync_replication_slots = on")

	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.mustExec("set synchronous_commit = local; create table t (n int)")
	consumer, consumed := a.newClient(), make(chan error, 1)
	go func() {
		consumed <- consumer.exec("select pg_logical_slot_get_changes('cdc', null, null)", eventTimeout)
	}()
	eventually(t, "the consumer waits for the mirror", func() error {
		const sql = "select count(*) from pg_stat_activity where wait_event = 'WaitForStandbyConfirmation'"
		if n := a.queryValue(sql); n != "1" {
			return errors.New(n)
		}
		return nil
	})
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-consumed)

	// A promotion without a mirror is followed by a release only once the witness agrees.
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	alone := b.asPeer()
	alone.Alone = true
	check(t, a.Promote(timeoutContext(t, eventTimeout), alone))
	if got := a.queryValue("show synchronized_standby_slots"); got == "" {
		t.Error("consumers do not wait after a promotion")
	}

	a.mustExec("alter system set synchronized_standby_slots = ''")
	a.mustExec("select pg_reload_conf()")
	a.awaitSlotWarning("logical_slots_not_held", "ALTER SYSTEM RESET")
}
