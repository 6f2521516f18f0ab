//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
)

// TestRetire: a former mirror is stopped and can join a pair again. A primary is never stopped.
func TestRetire(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for h, want := range map[*host]bool{a: false, b: true} {
		stopped, err := h.Retire(timeoutContext(t, eventTimeout), engine.Peer{})
		if err != nil || stopped != want || h.mustObserve().Running == want {
			t.Fatalf("stopped %v, want %v: %v", stopped, want, err)
		}
	}
	b.becomeMirror(a)
	a.mustExec("insert into shop.t values (1, 'again')")
	awaitSameRows(t, a, b)
}

// TestReplacedPrimarySummary: a former primary that is cloned leaves a warning only if it had committed alone.
func TestReplacedPrimarySummary(t *testing.T) {
	t.Parallel()
	_, b := newHosts(t)
	for _, alone := range []bool{false, true} {
		check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Role, n.Alone = instance.WasPrimary, alone }))
		dir := b.siblingDirs().AsideName()
		copyDir(t, b.cfg.DataDir, dir)
		f := &rejoin{Engine: b.Engine}
		f.summarizeReplaced(t.Context(), dir)
		if notice, err := b.savedDirsNotice(); err != nil || (notice != "") != alone {
			t.Errorf("alone %v: notice %q, %v", alone, notice, err)
		}
	}
}
