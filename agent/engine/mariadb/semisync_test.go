//go:build linux

package mariadb

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
)

// newLonePrimary returns a primary whose commits wait for an absent mirror.
func newLonePrimary(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = newHosts(t)
	a.becomePrimary(b)
	return a, b
}

// startWaitingCommit begins a statement and returns when it waits for the mirror.
func (h *host) startWaitingCommit(statement string) <-chan error {
	h.t.Helper()
	const shown = 100 // characters of a statement in the process list
	done := make(chan error, 1)
	c := h.openClient("")
	go func() { done <- c.ExecAll(context.Background(), statement) }()
	// One group of commits waits for the mirror, the others queue behind it: each has another state.
	eventually(h.t, "a commit under way", func() error {
		if h.findSession(func(s sqlconn.Row) bool { return s["info"] == statement[:min(len(statement), shown)] }) == "" {
			return errors.New("there is none")
		}
		return nil
	})
	select {
	case err := <-done:
		h.t.Fatalf("%s was acknowledged: %v", statement, err)
	case <-time.After(200 * time.Millisecond):
	}
	return done
}

// findSession returns the ID of a matching session, or "".
func (h *host) findSession(fits func(sqlconn.Row) bool) string {
	h.t.Helper()
	c := h.openClient("")
	defer c.Close()
	all, err := c.ProcessList(timeoutContext(h.t, eventTimeout))
	check(h.t, err)
	for _, found := range all {
		if fits(found) {
			return found["id"]
		}
	}
	return ""
}

// TestHeldAlone: a new primary's first commit waits until commits are released.
func TestHeldAlone(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	if got := a.mustObserve(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsHeld || got.Mirror.Attached {
		t.Fatalf("promoted: %+v", got)
	}
	done := a.startWaitingCommit("create database shop")
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-done)
	if got := a.mustObserve(); got.Commits != engine.CommitsAlone {
		t.Errorf("released: %+v", got)
	}
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	done = a.startWaitingCommit("create table shop.t (n int primary key)")

	// The agent's restart changes nothing, and proves nothing.
	check(t, a.Engine.Close())
	a.openEngine()
	if got := a.mustObserve(); got.Commits != engine.CommitsUnknown || got.Role != engine.RolePrimary {
		t.Errorf("a new agent sees %+v", got)
	}
	check(t, a.Promote(timeoutContext(t, eventTimeout), b.asPeer()))
	if got := a.mustObserve(); got.Commits != engine.CommitsHeld {
		t.Errorf("held again: %+v", got)
	}
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, <-done)
}

// TestHoldLost checks that any commit that completes without the mirror invalidates the verified hold.
func TestHoldLost(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	lost := func(what string) {
		t.Helper()
		if got := a.mustObserve(); got.Commits == engine.CommitsHeld {
			t.Errorf("after %s: %+v", what, got)
		}
		a.holdFor(b)
	}
	b.mustExec("stop slave io_thread")
	done := a.startWaitingCommit("insert into shop.t values (1, 'killed')")
	a.mustExec("kill query " +
		a.findSession(func(s sqlconn.Row) bool { return strings.HasPrefix(s["info"], "insert into shop.t") }))
	check(t, <-done)
	b.mustExec("start slave io_thread")
	lost("a killed wait")
	a.mustExec("set global rpl_semi_sync_master_enabled = off", "set global rpl_semi_sync_master_enabled = on")
	lost("a switch off and on")
	a.mustExec("set global rpl_semi_sync_master_timeout = 1000")
	if got := a.mustObserve(); got.Commits == engine.CommitsHeld {
		t.Errorf("with a timeout: %+v", got)
	}
	check(t, a.Promote(timeoutContext(t, eventTimeout), b.asPeer()))
	a.holdFor(b)
}

// TestForeignReplica: another replica that would confirm commits is noticed, and commits do not count as held.
func TestForeignReplica(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	_, c := newHosts(t)
	a.setPeer(c.asPeer()) // No other host gets a backup.
	c.becomeMirror(a)
	a.setPeer(b.asPeer())
	got := a.awaitState("notices", func(s engine.State) bool { return s.Commits != engine.CommitsHeld })
	if !strings.Contains(lease.JoinWarnings(got.Warnings), "only the mirror may") {
		t.Errorf("warning %q", lease.JoinWarnings(got.Warnings))
	}
	if err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, errForeignReplica) {
		t.Errorf("held despite a foreign replica: %v", err)
	}
	c.mustExec("stop slave")
	eventually(t, "held again", func() error { return a.HoldCommits(timeoutContext(t, time.Second), b.asPeer()) })
}

// TestPromotionSyncsWithoutProbe promotes a mirror whose foreign replica prevents the probe commit.
func TestPromotionSyncsWithoutProbe(t *testing.T) {
	t.Parallel()
	r, a, b, c := newTrio(t, 0)
	check(t, b.Engine.Close())
	b.cfg.MirrorSync = SyncMemory
	b.openEngine()
	r.assignRoles(a, b)
	r.rejoin(b)
	a.mustExec("create user outsider", "grant replication slave on *.* to outsider")
	b.awaitPosition(a)
	c.awaitPosition(a)
	_, port, _ := strings.Cut(b.asPeer().Address, ":")
	c.mustExec("stop slave", "set global rpl_semi_sync_slave_enabled = on",
		"change master to master_user = 'outsider', master_password = '', master_ssl = 0, "+
			"master_ssl_verify_server_cert = 0, master_port = "+port, "start slave")
	status := func(name string) string {
		return b.queryValue("select variable_value from information_schema.global_status where variable_name = '" + name + "'")
	}
	b.awaitState("has a foreign replica", func(engine.State) bool { return status("rpl_semi_sync_master_clients") == "1" })
	a.crash()
	flushes := status("com_flush")
	b.becomePrimary(a)
	if b.currentProof().run != "" {
		t.Fatal("the probe commit has run")
	}
	if status("com_flush") == flushes {
		t.Error("the server has opened without syncing what it had applied")
	}
}
