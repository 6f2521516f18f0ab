//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestRetire: a former mirror is stopped and can join a pair again. A primary is never stopped.
func TestRetire(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for h, want := range map[*host]bool{a: false, b: true} {
		stopped, err := h.Retire(within(t, ample), engine.Peer{})
		if err != nil || stopped != want || h.see().Running == want {
			t.Fatalf("stopped %v, want %v: %v", stopped, want, err)
		}
	}
	b.follows(a)
	a.must("insert into shop.t values (1, 'again')")
	same(t, a, b)
}

// TestReplacedPrimarySummary: a former primary that is cloned leaves a warning only if it had committed alone.
func TestReplacedPrimarySummary(t *testing.T) {
	t.Parallel()
	_, b := newHosts(t)
	for _, alone := range []bool{false, true} {
		check(t, b.writeNote(func(n *note) { n.Role, n.Alone = wasPrimary, alone }))
		dir := b.beside().AsideName()
		copyDir(t, b.cfg.DataDir, dir)
		f := &following{Engine: b.Engine}
		f.summarize(t.Context(), dir)
		if notice, err := b.keptNotice(); err != nil || (notice != "") != alone {
			t.Errorf("alone %v: notice %q, %v", alone, notice, err)
		}
	}
}
