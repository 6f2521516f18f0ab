//go:build linux

package postgres

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// startDuplicateReceiver streams from the host under the mirror's name, as with a copied connection string.
func (h *host) startDuplicateReceiver(flags ...string) (end func()) {
	h.t.Helper()
	dir, name := h.t.TempDir(), strings.ToUpper(pgconf.ReceiverName(h.asPeer().Pair, h.asPeer().Mirror))
	address, port, err := net.SplitHostPort(h.cfg.Listen)
	check(h.t, err)
	cmd := exec.Command(filepath.Join(h.Engine.inst.Bin, "pg_receivewal"),
		append([]string{"--directory", dir, "--synchronous",
			"--no-loop", "--dbname", sqlconn.DSN(map[string]string{
				"host": address, "port": port, "user": h.cfg.ReplicationUser, "application_name": name,
			})}, flags...)...)
	cmd.Dir = testbed.dir
	check(h.t, cmd.Start())
	end = sync.OnceFunc(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	h.t.Cleanup(end)
	c := h.newClient()
	eventually(h.t, "the duplicate receiver streams", func() error {
		if c.queryValue("select count(*) from pg_stat_replication where application_name = '"+name+"' "+
			"and state = 'streaming'") != "1" {
			return errors.New("not yet")
		}
		return nil
	})
	return end
}

// TestSecondReceiver checks that a second receiver with the mirror's name is detected, because PostgreSQL accepts
// its acknowledgments. Commits count as held only when the mirror is the sole such receiver, and until then a new
// hold is refused.
func TestSecondReceiver(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.awaitState("mirror seen", func(s engine.State) bool { return s.Mirror.Attached })
	thaw := b.freezeReceiver()
	w := a.startWaitingCommit("insert into t values (1)")
	end := a.startDuplicateReceiver()
	check(t, <-w.done) // The mirror is frozen, so the other receiver acknowledges this.
	if got := a.observeState(); got.Commits == engine.CommitsHeld || got.Mirror.Attached ||
		got.Mirror.Flushed.Offset >= got.Position.Offset {
		t.Errorf("with a second receiver: %+v", got)
	}
	thaw()
	if err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, errDuplicateReceiver) ||
		!strings.Contains(err.Error(), "127.0.0.1") {
		t.Errorf("held: %v", err)
	}
	a.awaitState("warned", func(s engine.State) bool {
		return strings.Contains(warningText(s), "without its slot") && strings.Contains(warningText(s), "127.0.0.1")
	})
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	if err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, errDuplicateReceiver) {
		t.Errorf("held: %v", err)
	}
	if got := a.observeState(); got.Commits != engine.CommitsAlone || got.Mirror.Attached {
		t.Errorf("after a refused hold: %+v", got)
	}
	end()
	a.awaitState("alone with its mirror", func(s engine.State) bool { return s.Mirror.Attached })
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	if got := a.observeState(); got.Commits != engine.CommitsHeld || !got.Mirror.Attached {
		t.Errorf("after it is gone: %+v", got)
	}
	a.mustExec("insert into t values (2)")
}

// TestSecondReceiverOnly checks that a receiver with the mirror's name but not its slot is not mistaken for an
// absent mirror.
func TestSecondReceiverOnly(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.startDuplicateReceiver()
	if got := a.observeState(); got.Commits == engine.CommitsHeld || got.Mirror.Attached {
		t.Errorf("%+v", got)
	}
}

// TestPromoteWithDuplicateReceiver checks that a cascading receiver with the mirror's name is reported but does not
// block a promotion. It reconnects during the promotion, so it may appear before or after the hold.
func TestPromoteWithDuplicateReceiver(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.startDuplicateReceiver()
	a.crashServer()
	b.becomePrimary(a)
	b.awaitState("is primary and reports the duplicate receiver", func(s engine.State) bool {
		return s.Role == engine.RolePrimary && s.Commits != engine.CommitsHeld && !s.Mirror.Attached
	})
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t values (2)")
}

// TestCopiedDirectory checks that a manually started copy of either data directory does not stream under the
// mirror's name.
func TestCopiedDirectory(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	a.mustExec("insert into t values (1)")
	for _, from := range []*host{a, b} {
		base := filepath.Dir(a.cfg.SocketDir)
		c := newHost(t, base, "copy-of-"+from.name)
		copyDir(t, from.Engine.cfg.DataDir, c.cfg.DataDir)
		check(t, os.Remove(c.inst.Path("postmaster.pid")))
		c.byHand("-w", "-o", c.handOptions(), "start")
		r := c.newClient()
		if got := r.queryValue(
			"select current_setting('primary_conninfo') || current_setting('primary_slot_name')"); got != "" {
			t.Errorf("a copy of %s would stream with %s", from.name, got)
		}
		if n := r.queryValue("select count(*) from pg_stat_wal_receiver"); n != "0" {
			t.Errorf("a copy of %s is streaming", from.name)
		}
		check(t, c.Stop(timeoutContext(t, eventTimeout)))
	}
	if got := a.observeState(); !got.Mirror.Attached || got.Commits != engine.CommitsHeld {
		t.Errorf("%+v", got)
	}
}
