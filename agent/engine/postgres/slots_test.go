//go:build linux

package postgres

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

// TestSlotLimitKept checks that the engine sets a limit that fits the disk, and that the administrator's value
// overrides it.
func TestSlotLimitKept(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	r, err := a.currentRun()
	check(t, err)
	ask := a.actionConn.Bind(r)
	check(t, os.WriteFile(a.inst.Path(pgconf.SlotsFile), slotsText(1<<50), 0o600))
	a.mustExec("select pg_reload_conf()")
	a.checkText(a.slotWarnings(t.Context(), r, ask))
	text, err := os.ReadFile(a.inst.Path(pgconf.SlotsFile))
	check(t, err)
	var disk unix.Statfs_t
	check(t, unix.Statfs(a.inst.Path("pg_wal"), &disk))
	if string(text) == string(slotsText(1<<50)) {
		t.Errorf("with %d bytes free it stays %s", int64(disk.Bavail)*disk.Frsize, text)
	}

	a.mustExec("alter system set max_slot_wal_keep_size = '900TB'")
	a.mustExec("select pg_reload_conf()")
	eventually(t, "warns of a limit that exceeds the free space", func() error {
		if text := a.checkText(a.slotWarnings(t.Context(), r, ask)); !strings.Contains(text, "would fill it") {
			return os.ErrNotExist
		}
		return nil
	})
	_ = b
}

// TestSlotLeftBehind: another user's slot on a former primary is named and keeps its WAL, but no longer holds back
// vacuum on the new primary.
func TestSlotLeftBehind(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) {
		c.Settings = map[string]string{"hot_standby_feedback": "on", "wal_receiver_status_interval": "1s"}
	})
	const pinned = "select count(*) from pg_replication_slots where xmin is not null"
	await := func(h *host, sql, want string) {
		t.Helper()
		eventually(t, sql, func() error {
			if _, err := h.Observe(t.Context()); err != nil || h.queryValue(sql) != want {
				return errors.Join(err, errors.New("not "+want))
			}
			return nil
		})
	}
	await(a, pinned, "1")
	a.mustExec("select pg_copy_physical_replication_slot(slot_name, 'reports') from pg_replication_slots")
	const position = "select restart_lsn from pg_replication_slots where slot_name = 'reports'"
	before, xmin := a.queryValue(position),
		a.queryValue("select xmin from pg_replication_slots where slot_name = 'reports'")
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	a.rejoin(b)
	b.mustExec("insert into t values (1)")
	holdsBack := "select count(*) from pg_replication_slots where xmin = '" + xmin + "'"
	await(b, holdsBack, "1")

	w := a.awaitWarnings("slot_left_behind", 1)[0]
	if !strings.Contains(w.Text, "slot reports ") {
		t.Errorf("%+v", w)
	}
	await(a, pinned, "0")
	await(b, holdsBack, "0")
	if after := a.queryValue(position); after != before {
		t.Errorf("the slot moved from %s to %s", before, after)
	}
	runRemedy(t, w)
	a.awaitWarnings("slot_left_behind", 0)
}
