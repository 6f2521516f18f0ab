//go:build linux

package mariadb

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// TestGrantsAreReread: a statement that takes effect long after it was counted is noticed, and so is a direct change.
func TestGrantsAreReread(t *testing.T) {
	t.Parallel()
	changed := time.Unix(1, 0)
	for _, c := range []struct {
		read, now time.Duration // since the change
		want      bool
	}{
		{0, time.Millisecond, true},
		{2 * time.Second, 3 * time.Second, false},
		{2 * time.Second, 4 * time.Second, true},
		{time.Hour, time.Hour + grantsRereadInterval/2, false},
		{time.Hour, time.Hour + grantsRereadInterval, true},
	} {
		last := writersResult{changedAt: changed, readAt: changed.Add(c.read)}
		if got := last.isRereadDue(changed.Add(c.now)); got != c.want {
			t.Errorf("read after %v, due after %v: %t", c.read, c.now, got)
		}
	}
}

// TestWritableStandby: a standby counts as writable while a client on another host could get past read_only, or while
// that is unknown.
func TestWritableStandby(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create user admin@localhost", "grant all on *.* to admin@localhost", "create user webshop",
		"create role inner_role", "create role outer_role", "grant read_only admin on *.* to inner_role",
		"grant inner_role to outer_role", "grant all on shop.* to shopper@localhost identified by 'shopper'",
		"create procedure shop.add_row() sql security invoker insert into shop.t values (1, 'procedure')")
	a.mustExec("insert into shop.t values (100, 'marker')")
	awaitSameRows(t, a, b)
	// replicate runs a statement on the primary. The standby must read its grant tables after it, and not otherwise.
	replicate := func(statement string) {
		t.Helper()
		ctx, r := timeoutContext(t, eventTimeout), b.lastRun()
		idle := b.findWriters(ctx, r, writersResult{})
		idle.changedAt = idle.changedAt.Add(-time.Hour)
		if got := b.findWriters(ctx, r, idle); got.changes == idle.changes && !got.readAt.Equal(idle.readAt) {
			t.Errorf("an idle standby has read its grant tables before %s", statement)
		}
		a.mustExec(statement, "update shop.t set n = n + 1") // The row shows that the statement was applied.
		awaitSameRows(t, a, b)
		if got := b.findWriters(ctx, r, idle); got.writers == idle.writers {
			t.Errorf("%s goes unnoticed: %+v", statement, got)
		}
	}
	warns := func(s engine.State) bool {
		return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.Code == "read_only_bypass" })
	}
	isWritable := func(s engine.State) bool { return s.Writable && warns(s) }
	isReadOnly := func(s engine.State) bool { return !s.Writable && !warns(s) }
	for _, c := range []struct{ allow, forbid string }{
		{"grant all on *.* to webshop", "alter user webshop account lock"},
		{"alter user webshop account unlock", "revoke read_only admin on *.* from webshop"},
		{"grant outer_role to webshop", "revoke outer_role from webshop"},
		{"grant read_only admin on *.* to public", "revoke read_only admin on *.* from public"},
		{"grant proxy on admin@localhost to webshop", "revoke proxy on admin@localhost from webshop"},
		{"alter procedure shop.add_row sql security definer", "alter procedure shop.add_row sql security invoker"},
	} {
		replicate(c.allow)
		b.awaitState("is writable after "+c.allow, isWritable)
		replicate(c.forbid)
		b.awaitState("is read-only after "+c.forbid, isReadOnly)
	}

	b.mustExec("set sql_log_bin = 0", "rename table mysql.roles_mapping to mysql.moved")
	b.restartAgent()
	if !b.mustObserve().Writable {
		t.Error("readers are admitted before the accounts are checked")
	}
	b.awaitWarning("read_only_bypass", "roles_mapping")
	b.mustExec("set sql_log_bin = 0", "rename table mysql.moved to mysql.roles_mapping")
	b.awaitState("is read-only again", isReadOnly)

	// Such a procedure does get past read_only, and a function does not.
	a.mustExec("alter procedure shop.add_row sql security definer",
		"create function shop.add_other() returns int deterministic begin insert into shop.t values (2, 'function'); return 1; end")
	awaitSameRows(t, a, b)
	client := b.openClient("shopper")
	if err := client.Exec(timeoutContext(t, eventTimeout), "select shop.add_other()"); !sqlconn.HasCode(err, sqlconn.CodeReadOnly) {
		t.Errorf("a function that writes on the mirror: %v", err)
	}
	check(t, client.Exec(timeoutContext(t, eventTimeout), "call shop.add_row()"))
}
