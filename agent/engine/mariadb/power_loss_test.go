//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/test/mariadbtest"
)

func syncToMemory(c *Config) { c.MirrorSync = SyncMemory }

// losePower kills the server, empties files in its data directory, and makes the next start one after a reboot.
func (h *host) losePower(emptied ...string) {
	h.t.Helper()
	h.crash()
	for _, name := range emptied {
		check(h.t, os.Truncate(h.inst.Path(name), 0))
	}
	check(h.t, h.inst.UpdateMeta(func(n *instance.Meta) {
		if n.Started = "another"; n.Boot != "" {
			n.Boot = "another"
		}
	}))
}

// TestDiskSync: mirror_sync disk applies after an agent restart, and then the relay log survives a power loss that
// empties the files which describe it.
func TestDiskSync(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, syncToMemory)
	awaitSameRows(t, a, b)
	check(t, b.Engine.Close())
	b.cfg.MirrorSync = SyncDisk
	b.openEngine()
	if b.mustObserve().Following {
		t.Error("nothing makes the agent apply the change")
	}
	b.becomeMirror(a)
	got := b.queryValue("select concat(@@sync_relay_log, @@sync_binlog, @@innodb_flush_log_at_trx_commit)")
	if got != "111" || !b.mustObserve().Following {
		t.Errorf("the settings are %s: %+v", got, b.mustObserve())
	}
	b.mustExec("stop slave sql_thread")
	a.mustExec("insert into shop.t values (1, 'received')")
	a.crash()
	b.losePower("master.info", "relay-log.info", "witness-relay.index", "shop/db.opt")
	b.becomePrimary(a)
	if len(b.missingRows([]int64{1})) > 0 {
		t.Error("the promotion has skipped the relay log")
	}
	b.awaitWarning("files_emptied", "shop/db.opt")

	b.crash()
	check(t, b.Engine.Close())
	check(t, os.Truncate(b.inst.Path(instance.MetaFile), 0))
	b.openEngine()
	if got := b.mustObserve(); got.Promotable || got.History != nil {
		t.Errorf("empty metadata counts as deleted: %+v", got)
	}
}

// TestDefinitionsAreSynced: the health checks of both hosts sync the files of DDL.
func TestDefinitionsAreSynced(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	awaitSameRows(t, a, b)
	created := time.Now()
	for _, h := range []*host{a, b} {
		h.awaitState("has synced", func(engine.State) bool { return h.definitionSync.last.syncedUntil.After(created) })
	}
	for _, c := range []struct{ statement, path string }{
		{"create database tenant", "tenant/db.opt"},
		{"alter database shop collate latin2_bin", "shop/db.opt"},
		{"create trigger shop.g before insert on shop.t for each row set @n = 1", "shop/t.TRG"},
		{"drop trigger shop.g", "shop"},
		{"drop database tenant", "."},
	} {
		for _, path := range b.inst.ListChangedDefinitions(time.Time{}) {
			check(t, os.Chtimes(path, time.Time{}, created.Add(-time.Hour)))
		}
		a.mustExec(c.statement)
		b.awaitPosition(a)
		changed := b.inst.ListChangedDefinitions(created)
		if !slices.Contains(changed, b.inst.Path(c.path)) || slices.Contains(changed, b.inst.Path("shop/t.frm")) {
			t.Errorf("%s: the mirror would sync %v", c.statement, changed)
		}
	}
}

// TestPositionAfterPowerLoss: a rebooted mirror reports what a promotion would recover, although its binlog has more.
func TestPositionAfterPowerLoss(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, syncToMemory)
	awaitSameRows(t, a, b)
	b.mustExec("stop slave sql_thread")
	a.mustExec("insert into shop.t values (1, 'received')")
	want := a.awaitExact().End()
	b.mustExec(fmt.Sprintf("set server_id = %d, gtid_seq_no = %d", want.Branch, want.Offset+9),
		"drop table if exists shop.absent") // The binlog is now ahead of the tables and of the relay log.
	a.crash()
	b.losePower()
	b.restartAgent()
	got := b.awaitState("has read its logs", func(s engine.State) bool { return s.Position.Offset > 0 })
	if got.Position.Offset != want.Offset {
		t.Errorf("reports position %d, want %d", got.Position.Offset, want.Offset)
	}
	check(t, os.Remove(b.inst.Path(instance.MetaFile)))
	if b.becomePrimary(a); len(b.missingRows([]int64{1})) > 0 {
		t.Error("the promotion has skipped the relay log")
	}
}

// TestUnsyncedFiles: after a power loss a mirror is cloned if a file that the server never syncs may be out of date.
func TestUnsyncedFiles(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Rejoin.AllowClone = false })
	awaitSameRows(t, a, b)
	a.mustRelease()
	needsClone := func(why string) {
		t.Helper()
		err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
		if !errors.Is(err, engine.ErrNeedsClone) || !strings.Contains(err.Error(), why) {
			t.Fatalf("%s: %v", why, err)
		}
	}
	b.losePower("shop/db.opt")
	needsClone("shop/db.opt")
	b.mustExec("set sql_log_bin = 0", "alter database shop collate latin2_bin")
	a.mustExec("alter database shop collate latin2_bin")
	b.mustExec("set sql_log_bin = 0", "create table shop.old (n int) engine = MyISAM")
	needsClone("shop/old.MYD")
	b.mustExec("set sql_log_bin = 0", "drop table shop.old")
	b.becomeMirror(a)

	// An orderly reboot leaves nothing in doubt.
	a.mustExec("create table shop.old (n int) engine = MyISAM", "insert into shop.t values (1, 'after')")
	awaitSameRows(t, a, b)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Started, n.Boot = "another", "another" }))
	b.becomeMirror(a)

	// A shutdown that no agent has seen is trusted only with an earlier release's metadata.
	rebootUnseen := func(started string) {
		check(t, b.Engine.Close())
		b.stopManually()
		check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Started, n.Boot = started, "another" }))
		b.openEngine()
		check(t, b.Stop(timeoutContext(t, eventTimeout))) // Its sync comes too late.
	}
	rebootUnseen("")
	b.becomeMirror(a)
	rebootUnseen("another")
	needsClone("shop/old.MYD")
}

// TestLostDatabase: after a power loss, a mirror is cloned if catching up does not give it the primary's databases.
func TestLostDatabase(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		undone    string // what the power loss does to the mirror
		wantClone bool
	}{
		"CREATE DATABASE is lost": {"drop database tenant", true},
		"DROP DATABASE is lost":   {"create database dropped", true},
		"the mirror only lags":    {"do 0", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			a.mustExec("create database tenant", "create database leaving", "insert into shop.t values (1, 'before')")
			awaitSameRows(t, a, b)
			b.mustExec("set sql_log_bin = 0", c.undone, "flush local engine logs")
			b.losePower()
			a.mustRelease()
			a.mustExec("create database later", "drop database leaving")
			check(t, mariadbtest.OwnDir(b.inst.Path("certificates")))
			check(t, mariadbtest.OwnDir(a.inst.Path("lost+found")))
			if cloned := b.mustRepair(a); cloned != c.wantClone {
				t.Errorf("cloned: %t", cloned)
			}
			const list = `select group_concat(schema_name order by 1) from information_schema.schemata
				where schema_name in ('tenant', 'dropped', 'later', 'leaving')`
			if got := b.queryValue(list); got != "later,tenant" || !b.mustObserve().Following {
				t.Errorf("the mirror has the databases %s: %+v", got, b.mustObserve())
			}
			if c.wantClone { // The old directory may hold a database that is nowhere else.
				b.awaitSaved("not proved to have the same rows", engine.SeverityNotice)
			}
		})
	}
}
