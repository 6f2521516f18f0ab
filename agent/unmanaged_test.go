package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/state"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestOnlyACompletedRemovalIsRecorded(t *testing.T) {
	t.Parallel()
	handBack := func(h *testHost) {
		sole := leasedAnswer()
		sole.Right, sole.Revision = witnessv1.Right_RIGHT_SOLE, 8
		h.w.set(func() {
			h.w.pairs = []*witnessv1.PairAnswer{sole}
			h.w.procedure = &witnessv1.Procedure{
				Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE, Step: witnessv1.ProcedureStep_PROCEDURE_STEP_UNMANAGE,
			}
		})
	}
	forget := func(h *testHost) {
		h.w.set(func() { h.w.pairs, h.w.procedure, h.w.nodes[0].removed = nil, nil, []string{"p-1"} })
	}
	cancel := func(h *testHost) {
		h.w.set(func() { h.w.procedure, h.w.pairs[0].Revision = nil, 9 })
	}
	join := func(h *testHost) {
		next := leasedAnswer()
		next.Pair = "p-2"
		h.w.set(func() { h.w.pairs = []*witnessv1.PairAnswer{next} })
	}
	// A directory that is not empty cannot be replaced by a file.
	blocked := func(h *testHost) string { return filepath.Join(h.state, "main.unmanaged") }
	block := func(h *testHost) { _ = os.MkdirAll(filepath.Join(blocked(h), "x"), 0o700) }
	unblock := func(h *testHost) { _ = os.RemoveAll(blocked(h)) }
	stop, start := (*testHost).stop, (*testHost).start
	type steps = []func(*testHost)
	for name, c := range map[string]struct {
		steps     steps
		unmanaged bool
	}{
		"removed":               {steps{handBack, forget}, true},
		"removed while stopped": {steps{handBack, stop, forget, start}, true},
		"the first write fails": {steps{block, handBack, forget, unblock}, true},
		"removed by force":      {steps{forget}, false},
		"canceled":              {steps{handBack, stop, cancel, start, forget}, false},
		"in a new pair":         {steps{handBack, forget, stop, start, join}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, w *world) {
				h := startPrimary(t, w)
				for _, step := range c.steps {
					step(h)
					time.Sleep(2 * time.Second)
				}
				h.stop()
				if got := state.In(h.state, h.run).Unmanaged("main").Exists(); got != c.unmanaged {
					t.Errorf("unmanaged: %v", got)
				}
			})
		})
	}
}
