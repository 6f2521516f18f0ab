//go:build linux

package mariadb

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

const insertUnlogged = "set statement sql_log_bin = 0 for insert into shop.t values (1001, 'unlogged')"

// forgetPair leaves the metadata as 0.4.0 wrote it.
func (h *host) forgetPair() {
	check(h.t, h.inst.UpdateMeta(func(n *instance.Meta) { n.Pair, n.ClonedIn = "", "" }))
}

// TestMirrorOfEarlierPairIsCloned: between two pairs, the primary can take writes that its GTIDs do not show.
func TestMirrorOfEarlierPairIsCloned(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*host){
		"with metadata":    func(*host) {},
		"without metadata": func(h *host) { check(h.t, h.inst.RemoveMeta()) },
		"after an admission": func(h *host) { // The agent keeps the accounts of any writable server up to date.
			check(h.t, h.inst.RemoveMeta())
			h.setPeer(engine.Peer{Pair: "later", Host: "a", Mirror: "b=db"})
			check(h.t, h.updateAccounts(h.t.Context(), h.lastRun(), h.adminConn, admitAll))
		},
		"under 0.4.0, and joined at once": func(h *host) {
			h.forgetPair()
			h.SetPaired(false)
			h.SetPaired(true)
		},
		"under 0.4.0, and restarted": func(h *host) {
			h.forgetPair()
			h.SetPaired(false)
			h.mustObserve()
			h.openEngine()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			a.mustRelease()
			awaitSameRows(t, a, b) // The mirror keeps streaming, as if its agent had missed the removal.
			leave(b)
			a.mustExec(insertUnlogged)
			peer := a.asPeer()
			peer.Pair = "later"
			for _, wantsClone := range []bool{true, false} {
				if steps := b.followWith(a, peer); strings.Contains(steps, "clone") != wantsClone {
					t.Errorf("rejoined by %q", steps)
				}
				awaitSameRows(t, a, b)
				b.awaitSaved("not proved to have the same rows", engine.SeverityNotice)
				check(t, b.Stop(timeoutContext(t, eventTimeout)))
			}
		})
	}
}

// TestRemovedStandbyIsCloned: outside its pair, a copy can take writes that its GTIDs do not show.
func TestRemovedStandbyIsCloned(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, b.reclone(a))
	awaitSameRows(t, a, b)
	b.SetPaired(true)
	b.SetPaired(false)
	b.mustObserve()
	b.mustExec(insertUnlogged)
	b.openEngine()
	for _, wantsClone := range []bool{true, false} {
		if steps := b.becomeMirror(a); strings.Contains(steps, "clone") != wantsClone {
			t.Errorf("rejoined by %q", steps)
		}
		awaitSameRows(t, a, b)
		b.awaitSaved("not proved to have the same rows", engine.SeverityNotice)
		check(t, b.Stop(timeoutContext(t, eventTimeout)))
	}
}

// TestUpgradedMirror: a mirror from 0.4.0 rejoins without a clone, and a reclone keeps its old directory.
func TestUpgradedMirror(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	awaitSameRows(t, a, b)
	b.mustExec(insertUnlogged)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.forgetPair()
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	check(t, b.reclone(a))
	b.awaitSaved("not proved to have the same rows", engine.SeverityNotice)
}

// TestManualCopy: with clones turned off, a copy without metadata is the only way to a standby.
func TestManualCopy(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Rejoin.AllowClone = false })
	awaitSameRows(t, a, b)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, b.inst.RemoveMeta())
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
}
