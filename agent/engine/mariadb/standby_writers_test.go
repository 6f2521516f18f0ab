//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// TestWritableStandby: a standby counts as writable while a client on another host could get past read_only, or while
// that is unknown.
func TestWritableStandby(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create user admin@localhost", "grant all on *.* to admin@localhost", "create user webshop",
		"create role inner_role", "create role outer_role", "grant read_only admin on *.* to inner_role",
		"grant inner_role to outer_role", "grant all on shop.* to shopper@localhost identified by 'shopper'",
		"create procedure shop.add_row() sql security invoker insert into shop.t values (1, 'procedure')")
	isWritable := func(s engine.State) bool { return s.Writable }
	isReadOnly := func(s engine.State) bool { return !s.Writable }
	for _, c := range []struct{ allow, forbid string }{
		{"grant all on *.* to webshop", "alter user webshop account lock"},
		{"alter user webshop account unlock", "revoke read_only admin on *.* from webshop"},
		{"grant outer_role to webshop", "revoke outer_role from webshop"},
		{"grant read_only admin on *.* to public", "revoke read_only admin on *.* from public"},
		{"grant proxy on admin@localhost to webshop", "revoke proxy on admin@localhost from webshop"},
		{"alter procedure shop.add_row sql security definer", "alter procedure shop.add_row sql security invoker"},
	} {
		a.mustExec(c.allow)
		b.awaitState("is writable after "+c.allow, isWritable)
		a.mustExec(c.forbid)
		awaitSameRows(t, a, b)
		b.awaitState("is read-only after "+c.forbid, isReadOnly)
	}

	b.mustExec("set sql_log_bin = 0", "rename table mysql.roles_mapping to mysql.moved")
	b.restartAgent()
	if !b.mustObserve().Writable {
		t.Error("readers are admitted before the accounts are checked")
	}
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
