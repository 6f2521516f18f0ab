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
		stopped, err := h.Retire(timeoutContext(t, eventTimeout), engine.Peer{})
		if err != nil || stopped != want || h.mustObserve().Running == want {
			t.Fatalf("stopped %v, want %v: %v", stopped, want, err)
		}
	}
	b.becomeMirror(a)
	a.mustExec("insert into shop.t values (1, 'again')")
	awaitSameRows(t, a, b)
}
