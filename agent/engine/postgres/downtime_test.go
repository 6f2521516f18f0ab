//go:build linux

package postgres

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// A handover that is aborted before the stop does not affect clients.
func TestHandOverGivenUp(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	client := a.newClient()
	peer, givenUp := b.asPeer(), errors.New("given up")
	peer.BeforeStop = func(context.Context) error { return givenUp }
	if _, err := a.HandOver(timeoutContext(t, eventTimeout), peer); !errors.Is(err, givenUp) {
		t.Errorf("got %v", err)
	}
	check(t, client.exec("insert into t values (1)", eventTimeout))
}

// takeOver promotes the host after the former primary has stopped.
func (h *host) takeOver(former *host) {
	h.t.Helper()
	peer := former.asPeer()
	peer.Alone = true
	check(h.t, h.Promote(timeoutContext(h.t, eventTimeout), peer))
}

// TestTakeOver checks that a new primary that does not wait for the former one acknowledges nothing until commits
// are released, and retains WAL for it.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.takeOver(a)
	b.mustWait("insert into t values (1)")
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t values (2)")
	b.awaitDeferred(b.promotePlan)
	if slots := b.queryValue("select count(*) from pg_replication_slots"); slots != "1" {
		t.Errorf("it retains WAL for %s receivers", slots)
	}
	a.becomeMirror(b)
	check(t, b.HoldCommits(timeoutContext(t, eventTimeout), a.asPeer()))
	a.crashServer()
	b.mustWait("insert into t values (3)")
}

// TestWALKeptBeforeSlot checks that checkpoints remove no WAL that the former primary needs while its slot, which is a
// deferred step, does not exist.
func TestWALKeptBeforeSlot(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
	for range 3 {
		b.mustExec("insert into t values (1); select pg_switch_wal(); checkpoint")
	}
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %s", steps)
	}
	a.awaitRows("3")
}
