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
)

// option adds a line to a host's option file.
func (h *host) option(line string) {
	h.t.Helper()
	text, err := os.ReadFile(h.cfg.ConfigFile)
	check(h.t, err)
	check(h.t, os.WriteFile(h.cfg.ConfigFile, []byte(strings.Replace(string(text), "[mariadbd]\n", "[mariadbd]\n"+line+"\n", 1)),
		0o644))
}

// TestSameImage: two hosts from one image have the same system ID but different rows if one took writes before pairing.
func TestSameImage(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	check(t, os.RemoveAll(b.cfg.DataDir))
	copyDir(t, a.cfg.DataDir, b.cfg.DataDir)
	a.byHand()
	a.must("create database shop", "create table shop.t (n bigint primary key, who varchar(20)) engine=InnoDB",
		"insert into shop.t values (1, 'before')")
	a.serve(b)
	check(t, a.ReleaseCommits(within(t, ample)))
	if steps := b.follows(a); !strings.Contains(steps, "clone") {
		t.Errorf("came by %q", steps)
	}
	same(t, a, b)
}

// TestLogElsewhere: a clone ignores an old binlog outside the data directory.
func TestLogElsewhere(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, b.Stop(within(t, ample)))
	dir := filepath.Join(filepath.Dir(b.cfg.DataDir), "logs")
	check(t, os.Mkdir(dir, 0o755))
	check(t, os.Chown(dir, b.user.UID, b.user.GID))
	b.option("log_bin=" + dir + "/bin")
	check(t, a.ReleaseCommits(within(t, ample)))
	b.follows(a) // Its log there is empty now, and its tables are not.
	for n := range 2 {
		a.must("insert into shop.t select coalesce(max(n), 0) + 1, 'more' from shop.t")
		a.holds(b)
		check(t, b.Stop(within(t, ample)))
		check(t, a.ReleaseCommits(within(t, ample)))
		check(t, os.RemoveAll(b.cfg.DataDir))
		if steps := b.follows(a); !strings.Contains(steps, "clone") {
			t.Errorf("%d: came by %q", n, steps)
		}
		same(t, a, b)
	}
}

// TestDomains: a transaction that a session has put in a domain of its own is applied before a promotion, too.
func TestDomains(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.must("stop slave sql_thread")
	a.must("set session gtid_domain_id = 7", "insert into shop.t values (1, 'aside')")
	a.crash()
	b.crash()
	b.serve(a)
	if got := b.one("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
	a.follows(b)
	same(t, a, b)
}

// TestHeldBehind: a client's commit waits first, and the agent's own queues behind it.
func TestHeldBehind(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.must("stop slave")
	done := a.waits("insert into shop.t values (1, 'first')")
	check(t, a.Engine.Close())
	a.open()
	check(t, a.Promote(within(t, ample), b.peer()))
	if got := a.see(); got.Commits != engine.CommitsHeld {
		t.Errorf("%+v", got)
	}
	check(t, a.ReleaseCommits(within(t, ample)))
	check(t, <-done)
}

// TestUnconfirming: a mirror that receives but does not acknowledge is not counted as attached, and Follow repairs it.
func TestUnconfirming(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.must("set global rpl_semi_sync_slave_enabled = off", "stop slave io_thread", "start slave io_thread")
	a.until("not attached", func(s engine.State) bool { return !s.Mirror.Attached })
	b.follows(a)
	a.holds(b)
}

// TestMirrorByHand: on a manually restarted mirror commits wait, including those from the relay log.
func TestMirrorByHand(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.must("stop slave sql_thread")
	a.must("insert into shop.t values (1, 'received')")
	a.crash()
	b.crash()
	b.byHand()
	b.serve(a)
	if got := b.one("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}

// TestOtherSocket: the engine does not use another instance's server that has taken over the socket.
func TestOtherSocket(t *testing.T) {
	t.Parallel()
	a, b := alone(t)
	check(t, os.Remove(a.cfg.Socket))
	listener, err := net.Listen("unix", a.cfg.Socket)
	check(t, err)
	defer listener.Close()
	check(t, a.Engine.Close())
	a.open()
	if err := a.HoldCommits(within(t, ample), b.peer()); !errors.Is(err, errNotReady) ||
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
	a.open()
	check(t, a.assureGate(t.Context()))
	rest, _, err := a.restFile()
	check(t, err)
	check(t, os.Remove(rest))
	check(t, os.Symlink(other, rest)) // As good as one that is read later.
	if err := a.checkGate(t.Context()); err == nil || !strings.Contains(err.Error(), "read_only = ON") {
		t.Errorf("an open gate: %v", err)
	}
	_ = b
}

// TestNobodysAccount: the anonymous accounts from mariadb-install-db must not shadow the replication account.
func TestNobodysAccount(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.must("create user ''@'127.0.0.1'")
	password, err := a.ownPassword()
	check(t, err)
	logIn := func() error {
		s, err := b.logIn(within(t, ample), a.cfg.Listen, password)
		if err == nil {
			s.close()
		}
		return err
	}
	if err := logIn(); !hasCode(err, codeDenied) {
		t.Fatalf("the account without a name is not in the way: %v", err)
	}
	check(t, a.prepareAccount(within(t, ample), a.acting))
	check(t, logIn())
}
