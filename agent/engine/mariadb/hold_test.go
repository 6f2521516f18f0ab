//go:build linux

package mariadb

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
)

// alone returns a primary whose commits wait for an absent mirror.
func alone(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = newHosts(t)
	a.serve(b)
	return a, b
}

// waits begins a statement and returns when it waits for the mirror.
func (h *host) waits(statement string) <-chan error {
	h.t.Helper()
	done := make(chan error, 1)
	c := h.client("")
	go func() { done <- c.do(context.Background(), statement) }()
	// One group of commits waits for the mirror, the others queue behind it: each has another state.
	eventually(h.t, "a commit under way", func() error {
		if h.session(func(s row) bool { return s["info"] == statement }) == "" {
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

// session returns the ID of a matching session, or "".
func (h *host) session(fits func(row) bool) string {
	h.t.Helper()
	c := h.client("")
	defer c.close()
	all, err := c.sessions(within(h.t, ample))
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
	a, b := alone(t)
	if got := a.see(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsHeld || got.Mirror.Attached {
		t.Fatalf("promoted: %+v", got)
	}
	done := a.waits("create database shop")
	check(t, a.ReleaseCommits(within(t, ample)))
	check(t, <-done)
	if got := a.see(); got.Commits != engine.CommitsAlone {
		t.Errorf("released: %+v", got)
	}
	check(t, a.HoldCommits(within(t, ample), b.peer()))
	done = a.waits("create table shop.t (n int primary key)")

	// The agent's restart changes nothing, and proves nothing.
	check(t, a.Engine.Close())
	a.open()
	if got := a.see(); got.Commits != engine.CommitsUnknown || got.Role != engine.RolePrimary {
		t.Errorf("a new agent sees %+v", got)
	}
	check(t, a.Promote(within(t, ample), b.peer()))
	if got := a.see(); got.Commits != engine.CommitsHeld {
		t.Errorf("held again: %+v", got)
	}
	check(t, a.ReleaseCommits(within(t, ample)))
	check(t, <-done)
}

// TestHoldLost: whatever lets a commit go without the mirror ends the proof.
func TestHoldLost(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	lost := func(what string) {
		t.Helper()
		if got := a.see(); got.Commits == engine.CommitsHeld {
			t.Errorf("after %s: %+v", what, got)
		}
		a.holds(b)
	}
	b.must("stop slave io_thread")
	done := a.waits("insert into shop.t values (1, 'killed')")
	a.must("kill query " + a.session(func(s row) bool { return strings.HasPrefix(s["info"], "insert into shop.t") }))
	check(t, <-done)
	b.must("start slave io_thread")
	lost("a killed wait")
	a.must("set global rpl_semi_sync_master_enabled = off", "set global rpl_semi_sync_master_enabled = on")
	lost("a switch off and on")
	a.must("set global rpl_semi_sync_master_timeout = 1000")
	if got := a.see(); got.Commits == engine.CommitsHeld {
		t.Errorf("with a time-out: %+v", got)
	}
	check(t, a.Promote(within(t, ample), b.peer()))
	a.holds(b)
}

// TestStranger: another replica that would confirm commits is noticed, and commits do not count as held.
func TestStranger(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	_, c := newHosts(t)
	a.named(c.peer()) // No other host gets a backup.
	c.follows(a)
	a.named(b.peer())
	got := a.until("notices", func(s engine.State) bool { return s.Commits != engine.CommitsHeld })
	if !strings.Contains(hold.JoinWarnings(got.Warnings), "only the mirror may") {
		t.Errorf("warning %q", hold.JoinWarnings(got.Warnings))
	}
	if err := a.HoldCommits(within(t, ample), b.peer()); !errors.Is(err, errStranger) {
		t.Errorf("held with a stranger: %v", err)
	}
	c.must("stop slave")
	eventually(t, "held again", func() error { return a.HoldCommits(within(t, time.Second), b.peer()) })
}
