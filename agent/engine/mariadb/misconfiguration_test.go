//go:build linux

package mariadb

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// addOption adds a line to a host's option file.
func (h *host) addOption(line string) {
	h.t.Helper()
	text, err := os.ReadFile(h.cfg.ConfigFile)
	check(h.t, err)
	check(h.t, os.WriteFile(h.cfg.ConfigFile,
		[]byte(strings.Replace(string(text), "[mariadbd]\n", "[mariadbd]\n"+line+"\n", 1)),
		0o644))
}

// TestConflictingTableDefaults: a server that cannot create a plain table is still promoted, and names the setting.
func TestConflictingTableDefaults(t *testing.T) {
	t.Parallel()
	for _, option := range []string{
		"innodb_default_row_format=redundant", "innodb_file_per_table=0\ninnodb_strict_mode=0",
	} {
		a, b := newHosts(t)
		a.addOption("innodb_compression_default=1\n" + option)
		a.becomePrimary(b)
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
		const create = "create table " + sqlconn.Schema + ".plain (n int primary key)"
		if a.openClient("").ExecAll(timeoutContext(t, eventTimeout), create) == nil {
			t.Errorf("%s does not conflict with compression", option)
		}
		a.notReady("replication_impossible", "innodb_compression_default")
		a.mustExec("set innodb_compression_default = off", create)
	}
}

// TestSameImage: two hosts from one image have the same system ID but different rows if one took writes before pairing.
func TestSameImage(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	check(t, os.RemoveAll(b.cfg.DataDir))
	copyDir(t, a.cfg.DataDir, b.cfg.DataDir)
	a.startManually()
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20)) engine=InnoDB",
		"insert into shop.t values (1, 'before')")
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	if steps := b.becomeMirror(a); !strings.Contains(steps, "clone") {
		t.Errorf("joined by %q", steps)
	}
	awaitSameRows(t, a, b)
}

// TestLogElsewhere: a clone ignores an old binlog outside the data directory.
func TestLogElsewhere(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	dir := filepath.Join(filepath.Dir(b.cfg.DataDir), "logs")
	check(t, os.Mkdir(dir, 0o755))
	check(t, os.Chown(dir, b.user.UID, b.user.GID))
	b.addOption("log_bin=" + dir + "/bin")
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.becomeMirror(a) // Its binlog is now empty, but its tables are not.
	for n := range 2 {
		a.mustExec("insert into shop.t select coalesce(max(n), 0) + 1, 'more' from shop.t")
		a.holdFor(b)
		check(t, b.Stop(timeoutContext(t, eventTimeout)))
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
		check(t, os.RemoveAll(b.cfg.DataDir))
		if steps := b.becomeMirror(a); !strings.Contains(steps, "clone") {
			t.Errorf("%d: joined by %q", n, steps)
		}
		awaitSameRows(t, a, b)
	}
}

// TestDomains: a transaction that a session has put in a domain of its own is applied before a promotion, too.
func TestDomains(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("stop slave sql_thread")
	a.mustExec("set session gtid_domain_id = 7", "insert into shop.t values (1, 'aside')")
	a.crash()
	b.crash()
	b.becomePrimary(a)
	if got := b.queryValue("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
	a.becomeMirror(b)
	awaitSameRows(t, a, b)
}

// TestHeldBehind: a client's commit waits first, and the agent's own queues behind it.
func TestHeldBehind(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("stop slave")
	done := a.startWaitingCommit("insert into shop.t values (1, 'first')")
	check(t, a.Engine.Close())
	a.openEngine()
	check(t, a.Promote(timeoutContext(t, eventTimeout), b.asPeer()))
	if got := a.mustObserve(); got.Commits != engine.CommitsHeld {
		t.Errorf("%+v", got)
	}
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-done)
}

// TestUnconfirming: a mirror that receives but does not acknowledge is not counted as attached, and Follow repairs it.
func TestUnconfirming(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("set global rpl_semi_sync_slave_enabled = off", "stop slave io_thread", "start slave io_thread")
	a.awaitState("not attached", func(s engine.State) bool { return !s.Mirror.Attached })
	b.becomeMirror(a)
	a.holdFor(b)
}

// TestMirrorByHand: on a manually restarted mirror commits wait, including those from the relay log.
func TestMirrorByHand(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("stop slave sql_thread")
	a.mustExec("insert into shop.t values (1, 'received')")
	a.crash()
	b.crash()
	b.startManually()
	b.becomePrimary(a)
	if got := b.queryValue("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}

// TestOtherSocket: the engine does not use another instance's server that has taken over the socket.
func TestOtherSocket(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	check(t, os.Remove(a.cfg.Socket))
	listener, err := net.Listen("unix", a.cfg.Socket)
	check(t, err)
	defer listener.Close()
	check(t, a.Engine.Close())
	a.openEngine()
	if err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, sqlconn.ErrNotReady) ||
		!strings.Contains(err.Error(), "a socket of its own") {
		t.Errorf("another process at the socket: %v", err)
	}
}

// TestGateUnread: where a start would not read the agent's option file, nothing is started.
func TestGateUnread(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.cfg.ConfigFile += ".other"
	other := a.cfg.ConfigFile + ".later"
	check(t, os.WriteFile(other, []byte("[mariadbd]\nread_only=OFF\n"), 0o644))
	check(t, os.WriteFile(a.cfg.ConfigFile, []byte("[mariadbd]\n"), 0o644))
	check(t, a.Engine.Close())
	a.openEngine()
	check(t, a.inst.EnsureGate(t.Context()))
	rest, _, err := a.inst.GateFile()
	check(t, err)
	check(t, os.Remove(rest))
	check(t, os.Symlink(other, rest)) // Equivalent to an option file that is read later.
	if err := a.inst.CheckGate(t.Context()); err == nil || !strings.Contains(err.Error(), "read_only = ON") {
		t.Errorf("an open gate: %v", err)
	}
	_ = b
}

// TestAnonymousAccounts: the anonymous accounts from mariadb-install-db must not shadow the replication account.
func TestAnonymousAccounts(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create user ''@'127.0.0.1'")
	password, err := a.inst.ReplicationPassword()
	check(t, err)
	logIn := func() error {
		s, err := b.inst.LogIn(timeoutContext(t, eventTimeout), a.cfg.Listen, password)
		if err == nil {
			s.Close()
		}
		return err
	}
	if err := logIn(); !sqlconn.HasCode(err, sqlconn.CodeDenied) {
		t.Fatalf("the anonymous account does not shadow the login: %v", err)
	}
	check(t, a.prepareAccount(timeoutContext(t, eventTimeout), a.adminConn))
	check(t, logIn())
}
