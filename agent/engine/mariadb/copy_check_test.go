//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// createVariedSchema creates what two healthy hosts are most likely to show differently.
func (h *host) createVariedSchema() {
	h.mustExec("create database `Ünï-code.d` comment 'x'", "create table `Ünï-code.d`.`a/b``c` (n int)", "use shop",
		"create table item (n int auto_increment primary key, at timestamp default '2020-01-01', j json, key (at))",
		"begin", "insert into item () values ()", "rollback",
		"create table line (n int, item int references item (n)) with system versioning",
		"create table parts (n int) partition by hash (n) partitions 3",
		"create table copied as select * from item", "create table rate (n int) engine = memory", "create sequence s",
		"create view rates as select * from rate", "create table gone (n int)", "create view broken as select * from gone",
		"drop table gone", "create table discarded (n int)", "alter table discarded discard tablespace",
		"/*!50003 create*/ /*!50003 trigger stamp before insert on item for each row set new.j = '1' /* note */ */ ",
		"create function twice(n int) returns int deterministic /* note */ return 2 * n ",
		"create procedure tidy() begin /*!50003 do 1; */ end")
}

// TestCheckPasses: neither DDL, a lock, another time zone nor a table that is broken on both hosts fails the check.
func TestCheckPasses(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.createVariedSchema()
	a.mustExec("insert into shop.t values (1, 'last')")
	awaitSameRows(t, a, b)
	a.mustRelease()
	b.crash()
	a.mustExec("set global time_zone = '+05:00'", "alter table shop.item add later int", "drop view shop.rates")
	ctx, stop := context.WithCancel(t.Context())
	var churning sync.WaitGroup
	churn := a.openClient("")
	churning.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			_ = churn.ExecAll(ctx, "create table shop.scratch (n int)", "alter table shop.copied add x int",
				fmt.Sprintf("create database d%d", n), "do sleep(0.05)", "drop table shop.scratch",
				"alter table shop.copied drop x", fmt.Sprintf("drop database d%d", n), "do sleep(0.05)")
		}
	})
	defer func() { stop(); churning.Wait() }()
	if b.mustRepair(a) {
		t.Error("cloned")
	}
	if !b.mustObserve().Following { // Reading the MEMORY table would have logged an errant transaction.
		t.Errorf("%+v", b.mustObserve())
	}
}

// TestUnloggedDDL checks that a change on one running host is named until the other has it too, and costs no clone.
func TestUnloggedDDL(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustRepair(a)
	for n := range 3 { // The watch reads the catalog meanwhile, and sees replicated DDL.
		a.mustExec(fmt.Sprintf("create table shop.replicated%d (n int)", n))
		b.mustObserve()
		time.Sleep(checkRoundInterval / 2)
	}
	b.mustExec("set sql_log_bin = 0", "alter table shop.t add key (who)")
	w := b.awaitWarning("definitions_differ", "shop.t has another")
	if strings.Contains(w.Text, "replicated") || w.Severity == engine.SeverityCritical {
		t.Errorf("%+v", w)
	}
	a.mustExec("set sql_log_bin = 0", "alter table shop.t add key (who)")
	b.awaitState("has the same definitions", func(s engine.State) bool {
		return s.Following && !strings.Contains(fmt.Sprint(s.Warnings), "definitions_differ")
	})
}

// TestUnloggedDrop drops a table on the standby before the watch has ever seen it.
func TestUnloggedDrop(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustRepair(a)
	a.mustExec("create table shop.brief (n int)", "insert into shop.t values (1, 'last')")
	awaitSameRows(t, a, b)
	b.mustExec("set sql_log_bin = 0", "drop table shop.brief")
	w := b.awaitWarning("definitions_differ", "shop.brief is missing")
	if w.Severity != engine.SeverityCritical || !strings.Contains(w.Remedy, "pair reclone") {
		t.Errorf("a failover would lose the table, but the warning is %+v", w)
	}
}

// TestCheckFails: every kind of difference is named, survives an agent restart, and keeps the pair from being ready but
// not the copy from being promotable. The old copy outlasts the clone.
func TestCheckFails(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Rejoin.KeepDiverged = 0 })
	a.createVariedSchema()
	a.mustExec("insert into shop.t values (1, 'last')")
	awaitSameRows(t, a, b)
	a.mustRelease()
	b.mustExec("set sql_log_bin = 0", "use shop", "drop trigger stamp", "alter table copied drop j", "drop function twice",
		"alter view rates as select 1 as n")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, os.Remove(b.inst.Path("shop/line.ibd")))

	// The primary's agent is down at first, and then of an earlier release.
	peer := a.asPeer()
	peer.Mirror = b.asPeer().Mirror
	for _, err := range []error{errors.New("the link is down"), errors.ErrUnsupported} {
		b.restartAgent()
		peer.ReadCatalog = func(context.Context, []byte) ([]byte, error) { return nil, err }
		check(t, b.Follow(timeoutContext(t, eventTimeout), peer, nil))
		b.notReady("standby_unchecked", strings.Replace(err.Error(), "unsupported operation", "shop.line cannot be read", 1))
		b.awaitWarning("definitions_unchecked", "may lack")
	}
	b.restartAgent()
	peer.ReadCatalog = a.asPeer().ReadCatalog
	check(t, b.Follow(timeoutContext(t, eventTimeout), peer, nil))
	for _, want := range []string{
		"table shop.copied has another definition", "table shop.item has another definition",
		"table shop.line cannot be read", "table shop.rates has another definition", "function shop.twice is missing",
	} {
		b.notReady("standby_damaged", want)
	}
	if got := b.mustObserve(); !got.Promotable || got.Following {
		t.Errorf("%+v", got)
	}
	if !b.mustRepair(a) {
		t.Error("not cloned")
	}
	b.awaitSaved("not proved to have the same rows", engine.SeverityNotice)

	// A healthy copy is ready beside an agent of an earlier release.
	a.mustExec("drop table shop.discarded", "insert into shop.t values (2, 'last')")
	awaitSameRows(t, a, b)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	peer.ReadCatalog = nil
	check(t, b.Follow(timeoutContext(t, eventTimeout), peer, nil))
	if w := b.awaitWarning("standby_unchecked", "too old"); w.NotReady {
		t.Errorf("%+v", w)
	}
}

// TestOtherKey: a mirror that cannot decrypt a table is not cloned for it.
func TestOtherKey(t *testing.T) {
	t.Parallel()
	writeKey := func(c *Config, digit string) {
		name := filepath.Join(filepath.Dir(c.DataDir), "keys")
		check(t, os.WriteFile(name, []byte("1;"+strings.Repeat(digit, 64)+"\n"), 0o644))
		c.Settings["plugin_load_add"], c.Settings["file_key_management_filename"] = "file_key_management", name
	}
	a, b := newPair(t, func(c *Config) { writeKey(c, "1") })
	a.mustExec("create table shop.card (n int primary key) encrypted = yes", "insert into shop.card values (1)",
		"insert into shop.t values (1, 'last')")
	awaitSameRows(t, a, b)
	a.mustRelease()
	for digit, want := range []error{supervisor.ErrRepairBlocked, nil} {
		check(t, b.Stop(timeoutContext(t, eventTimeout)))
		a.mustExec("update shop.card set n = n + 1") // The applier meets the table before the check has ended.
		if writeKey(&b.cfg, fmt.Sprint(digit)); want != nil {
			b.mustAskOperator(a, want, "encryption key")
		} else if b.mustRepair(a) {
			t.Error("cloned")
		}
	}
}
