//go:build linux

package postgres

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestRetire: a former mirror is stopped however it was started, leaves no slot behind, and can join a pair or become
// an ordinary database. A primary is never stopped.
func TestRetire(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	retire := func(h *host, peer engine.Peer, want bool) {
		t.Helper()
		stopped, err := h.Retire(timeoutContext(t, eventTimeout), peer)
		if err != nil || stopped != want || h.observeState().Running == want {
			t.Fatalf("%s: stopped %v, want %v: %v", h.name, stopped, want, err)
		}
	}
	retire(a, engine.Peer{}, false)
	retire(b, a.asPeer(), true)
	if slots := a.queryValue("select count(*) from pg_replication_slots"); slots != "0" {
		t.Errorf("%s slots are left", slots)
	}
	b.byHand("start", "-w", "-o", b.handOptions())
	retire(b, engine.Peer{}, true)

	b.becomeMirror(a)
	a.mustExec("insert into t values (1)")
	b.awaitRows("1")
	if err := FreeFormerMirror(t.Context(), b.cfg, func(string) {}); err == nil {
		t.Error("a running standby was freed")
	}
	retire(b, a.asPeer(), true)

	check(t, FreeFormerMirror(t.Context(), b.cfg, func(string) {}))
	b.byHand("start", "-w", "-o", b.handOptions())
	retire(b, engine.Peer{}, false)
	b.mustExec("insert into t values (2)")
}
