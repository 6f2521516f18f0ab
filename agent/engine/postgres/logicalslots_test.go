//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLogicalSlots checks that a former primary's logical slots are dropped before they can harm it as a mirror.
// With slot synchronization (PostgreSQL 17 and later), a subscriber finds its slot on each new primary.
func TestLogicalSlots(t *testing.T) {
	startLongTest(t)
	text, err := os.ReadFile(filepath.Join(templateDir(t, "one"), "PG_VERSION"))
	check(t, err)
	synced := parseNumber(t, strings.TrimSpace(string(text))) >= 17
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
		if got := slots(to); synced != strings.Contains(got, "subscriber") {
			t.Errorf("the new primary's slots: %q", got)
		}
		// From 16 on a mirror can serve a logical slot, so one without failover stays until a person drops it.
		if got := slots(from); !synced && got != "" || synced && from == a && !strings.Contains(got, "left") {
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
