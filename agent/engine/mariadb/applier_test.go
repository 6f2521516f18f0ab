//go:build linux

package mariadb

import (
	"errors"
	"os"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// TestStoppedApplier: a backup, a limit, a lock or a missing plugin costs neither the receiver nor a clone. Any other
// error that lasts leads to a clone.
func TestStoppedApplier(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create table shop.invoice (n int primary key, body longtext)")
	awaitSameRows(t, a, b)
	findReceiver := func() string { return b.findSession(func(r sqlconn.Row) bool { return r["command"] == "Slave_IO" }) }
	receiver := findReceiver()
	awaitStopped := func() { b.awaitState("has stopped", func(s engine.State) bool { return !s.Following }) }
	resume := func(what string) {
		t.Helper()
		if cloned := b.mustRepair(a); cloned || findReceiver() != receiver || !b.mustObserve().Following {
			t.Fatalf("after %s: cloned %t, receiver %s instead of %s", what, cloned, findReceiver(), receiver)
		}
	}

	dump := b.openClient("")
	check(t, dump.ExecAll(t.Context(), "stop slave sql_thread", "flush tables with read lock"))
	id, err := dump.QueryRow(t.Context(), "select connection_id() as id")
	check(t, err)
	position := b.queryValue("select @@gtid_slave_pos")
	a.mustExec("insert into shop.t values (1, 'during the dump')")
	resume("a dump")
	b.awaitWarning("applier_blocked", "probably of session "+id["id"]+" ")
	if got := b.queryValue("select @@gtid_slave_pos"); got != position {
		t.Errorf("the dump's position has moved from %s to %s", position, got)
	}
	check(t, dump.ExecAll(t.Context(), "unlock tables"))
	awaitSameRows(t, a, b)

	timedOut := sqlconn.ReplicaStatus{ApplyCode: sqlconn.CodeLockTimeout}
	err = (&rejoin{Engine: b.Engine}).describeStoppedApplier(t.Context(), b.lastRun(), timedOut)
	if _, isFault := errors.AsType[*copyFault](err); isFault {
		t.Errorf("a lock's timeout is blamed on the copy: %v", err)
	}

	b.mustExec("stop slave sql_thread", "set global max_binlog_cache_size = 65536", "start slave sql_thread")
	a.mustExec("insert into shop.invoice select seq, repeat('x', 1000) from shop.seq_1_to_500")
	awaitStopped()
	resume("a limit")
	if got := b.queryValue("select @@max_binlog_cache_size"); got != "65536" {
		t.Errorf("the limit is now %s", got)
	}

	a.mustExec("install soname 'ha_archive'", "set sql_mode = 'NO_ENGINE_SUBSTITUTION'",
		"create table shop.old (n int) engine = archive")
	awaitStopped()
	b.mustAskOperator(a, supervisor.ErrRepairBlocked, "lacks the plugin archive")
	b.mustExec("set sql_log_bin = 0", "install soname 'ha_archive'")
	resume("a missing plugin")

	// The binlog has no files.
	export := a.openClient("")
	check(t, export.ExecAll(t.Context(), "flush tables shop.invoice for export"))
	file := a.inst.Path("shop/invoice.ibd")
	pages, err := os.ReadFile(file)
	check(t, err)
	check(t, export.ExecAll(t.Context(), "unlock tables", "alter table shop.invoice discard tablespace"))
	check(t, os.WriteFile(file, pages, 0o600))
	check(t, os.Chown(file, a.user.UID, a.user.GID))
	a.mustExec("alter table shop.invoice import tablespace")
	a.mustRelease()
	awaitStopped()
	if !b.mustRepair(a) || b.queryValue("select count(*) from shop.invoice") != "500" {
		t.Error("the mirror has not got the table by a clone")
	}
}

// TestApplierFailsWhileBehind: the ladder does not wait for a check that itself waits for the standby to catch up.
func TestApplierFailsWhileBehind(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'last')")
	awaitSameRows(t, a, b)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Behind, n.Fresh = true, true }))
	// The applier fails on an account that it lacks: the catalogs are equal, and no list has its error.
	a.mustExec("set sql_log_bin = 0", "create user only_here", "set sql_log_bin = 1",
		"set password for only_here = password('secret')")
	if !b.mustRepair(a) {
		t.Error("not cloned")
	}
}
