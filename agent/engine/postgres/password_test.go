//go:build linux

package postgres

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestPasswordFromPartner checks that a mirror with a missing or outdated password gets it from the primary's agent. A
// wrong password is not saved and appears in no error.
func TestPasswordFromPartner(t *testing.T) {
	startLongTest(t)
	const right = `of:db1\`
	a, b := newHosts(t, func(c *Config) { c.ReplicationPassfile = filepath.Join(c.SocketDir, "pass") })
	a.startedByHand()
	secret, err := sqlconn.ScramSecret(right)
	check(t, err)
	a.mustExec("alter role witness_replication password '" + secret + "'")
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), []byte("local all all peer\nlocal replication all peer\n"+
		"host all postgres 127.0.0.1/32 trust\nhost all,replication witness_replication all scram-sha-256\n"), 0o600))
	a.mustExec("select pg_reload_conf()")
	check(t, a.inst.KeepPassword("", right))
	a.becomePrimary(b)

	file := b.cfg.ReplicationPassfile
	follow := func(password string, err error) error {
		peer := a.asPeer()
		peer.Password = func(context.Context) (string, error) { return password, err }
		return b.Follow(timeoutContext(t, eventTimeout), peer, nil)
	}
	eventually(t, "a wrong password is refused", func() error {
		err := follow("wrong-secret", nil)
		if !sqlconn.HasCode(err, sqlconn.CodeNoPassword) { // The reload may not have taken effect yet.
			return errors.Join(errors.New("not refused"), err)
		}
		if strings.Contains(err.Error(), "wrong-secret") || filesys.Exists(file) {
			t.Errorf("%v; kept: %v", err, filesys.Exists(file))
		}
		return nil
	})
	eventually(t, "the error says why the partner sent no password", func() error {
		err := follow("", errors.New("no link"))
		if err == nil {
			t.Fatal("it follows without a password")
		}
		if !strings.Contains(err.Error(), "no link") { // The login may time out on a busy machine.
			return err
		}
		return nil
	})
	host, port, err := net.SplitHostPort(a.asPeer().Address)
	check(t, err)
	const others = "# mine\n*:*:*:other:x\n*:*:*:witness_replication:another-pair's\n"
	line := host + ":" + port + ":*:witness_replication:"
	check(t, os.WriteFile(file, []byte(others+line+"old"), 0o600))
	eventually(t, "b follows a", func() error { return follow(a.Password(b.cfg.Advertise), nil) })
	text, err := os.ReadFile(file)
	check(t, err)
	info, err := os.Stat(file)
	check(t, err)
	if want := line + "of\\:db1\\\\\n" + others; string(text) != want ||
		info.Mode().Perm() != 0o600 || dbuser.Of(info, dbuser.User{}).UID != b.user.UID {
		t.Errorf("%v %q, want %q", info.Mode(), text, want)
	}
	if state := b.observeState(); state.Role != engine.RoleMirror {
		t.Errorf("%+v", state)
	}

	// Reading /proc/self/mem from its start fails like a broken disk.
	probe := func() error { return b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()) }
	eventually(t, "the probe logs in", probe)
	check(t, errors.Join(os.Rename(file, file+".aside"), os.Symlink("/proc/self/mem", file)))
	eventually(t, "the probe names a failing password file", func() error {
		err := probe()
		if found, ok := errors.AsType[*warning.PartnerError](err); ok && strings.Contains(found.Text, file) {
			return nil
		}
		return errors.Join(errors.New("no such warning"), err)
	})

	// a is lost for good. b has the password under a's address only, and another pair's for any address.
	a.crashServer()
	if err := probe(); !sqlconn.Unreachable(err) {
		t.Errorf("with a failing password file, the probe of a stopped server returned %v", err)
	}
	check(t, os.Rename(file+".aside", file))
	c := newHost(t, newBase(t), "c", func(c *Config) { c.ReplicationPassfile = filepath.Join(c.SocketDir, "pass") })
	check(t, b.Engine.Close())
	b.openEngine()
	if disclosed := b.Password(c.Address()); disclosed != "" {
		t.Errorf("before the hash is known, the new mirror gets %q", disclosed)
	}
	b.becomePrimary(c)
	b.awaitState("the password is known", func(engine.State) bool { return b.Password(c.Address()) == right })
	peer := b.asPeer()
	peer.Password = func(context.Context) (string, error) { return b.Password(c.Address()), nil }
	eventually(t, "c follows b", func() error { return c.Follow(timeoutContext(t, eventTimeout), peer, nil) })
	conn, err := b.inst.DialPartner(timeoutContext(t, eventTimeout), c.Address(), "postgres", true)
	check(t, err)
	sqlconn.CloseConn(t.Context(), conn)
	if text, err = os.ReadFile(file); err != nil || !strings.HasPrefix(string(text), c.Address()+":*:") {
		t.Errorf("no entry for the new partner: %q, %v", text, err)
	}

	b.mustExec("set password_encryption = md5; alter role witness_replication password 'unknown'")
	b.expireWarnings()
	b.awaitState("another pair's password is not disclosed",
		func(engine.State) bool { return b.Password("db9:5432") == "" })
	check(t, b.inst.KeepPassword("db8:5432", "unknown"))
	if disclosed := b.Password("db9:5432"); disclosed != "unknown" {
		t.Errorf("with an md5 hash, got %q", disclosed)
	}
}

// TestPasswordOfAnotherPair checks that other pairs' entries in a shared password file are never disclosed.
func TestPasswordOfAnotherPair(t *testing.T) {
	e := &instance.Instance{Cfg: Config{ReplicationUser: "r", ReplicationPassfile: filepath.Join(t.TempDir(), "pass")}}
	const text = "db7:5432:*:r:seven\ndb8:5432:*:r:eight\ndb8:*:*:r:nine\n"
	check(t, os.WriteFile(e.Cfg.ReplicationPassfile, []byte(text), 0o600))
	for partner, want := range map[string]string{
		"db7:5432": "seven", "db8:5432": "eight", "db8:5433": "nine", "db9:5432": "", "": "",
	} {
		if got := e.Password(partner); got != want {
			t.Errorf("the partner at %q got %q, want %q", partner, got, want)
		}
	}
}

// TestPasswordFileOnABadDisk: a WAL receiver reads the file itself, and a promotion waits for the receiver.
func TestPasswordFileOnABadDisk(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.ReplicationPassfile = filepath.Join(c.SocketDir, "pass") })
	check(t, errors.Join(a.inst.KeepPassword("", "secret"), b.inst.KeepPassword("", "secret")))
	b.awaitPairReady()
	restore := testenv.HangFile(t, b.cfg.ReplicationPassfile)
	b.awaitNotReady("promote_end_recovery", b.cfg.ReplicationPassfile+": the disk does not respond")
	restore()
	b.awaitPairReady()

	file, peer := a.cfg.ReplicationPassfile, b.asPeer()
	check(t, a.probeNow(b))
	check(t, errors.Join(os.Symlink("/proc/self/mem", file+".new"), os.Rename(file+".new", file)))
	eventually(t, "the agent has seen the I/O error", func() error {
		if a.probeNow(b) == nil {
			return errors.New("not yet")
		}
		return nil
	})
	peer.Switchover = true
	_, err := a.HandOver(timeoutContext(t, eventTimeout), peer)
	wantErrorText(t, err, "could not rejoin as the mirror of b")
	a.mustExec("insert into t values (1)")
}
