package ledger

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// writeDrills writes the drill entries of format level 4.
func (n *node) writeDrills() {
	n.applyEntry(EncodeRaise(levelDrills))
	n.createReadyPair("id-books", "books")
	policy := pair.DefaultPolicy()
	policy.Drills = pair.Window{Degree: pair.DegreePlug, Day: 6, From: 120, To: 240}
	n.mustApply("id-books", pair.SetPolicy{Policy: policy, By: "ann"})
	d := pair.Drill{ID: "drill-7", Degree: pair.DegreePlug, Step: pair.DrillWriter, Epoch: 1, Home: "alpha", Writer: "beta",
		By: "ann", Reason: "the quarter's", Started: 1_700_003_000_000}
	n.mustApply("id-books", pair.StartDrill{Drill: d})
	n.mustApply("id-books", pair.StepDrill{ID: d.ID, Step: pair.DrillCount, Cause: "given up",
		Trouble: &pair.DrillFailure{Reason: pair.ReasonAborted, Detail: "stopped by ann"}})
	n.mustApply("id-books", pair.EndDrill{ID: d.ID, Detail: "stopped by ann", Measured: measuredBefore})
	d.ID = "drill-8"
	n.mustApply("id-books", pair.StartDrill{Drill: d})
	n.mustApply("id-books", pair.EndDrill{ID: d.ID, Done: true, Detail: "all rows are there", Measured: measuredBefore})
	d.ID, d.Degree = "drill-9", pair.DegreeSwitchover
	n.mustApply("id-books", pair.StartDrill{Drill: d})
	n.mustApply("id-books", pair.StepDrill{ID: d.ID, Step: pair.DrillAway, Cause: "the writer writes"})
}

const measuredBefore = `{"degree":"plug","rows":7}`

// TestDrillsLast: a drill's measurements are in the long-term history and the hash chain, and its changes of
// primary do not evict failovers.
func TestDrillsLast(t *testing.T) {
	n := newNode(t)
	n.applyEntry(EncodeRaise(Level))
	n.writeDrills()
	n.mustApply("id-books", pair.StartProcedure{Procedure: pair.Procedure{
		ID: "drill-9-12", Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 1, Target: "beta"}})
	n.mustApply("id-books", pair.Promote{To: "beta", Procedure: "drill-9-12"})
	var kinds []string
	for _, e := range n.Events(EventFilter{Pair: "id-books", Lasting: true}) {
		kinds = append(kinds, string(e.Fact.Kind))
		if e.Fact.Kind == pair.FactDrillFailed && (e.Asked.Request != measuredBefore || e.chainLink().Request != measuredBefore) {
			t.Errorf("measured %q", e.Asked.Request)
		}
	}
	if got := strings.Join(kinds, " "); got != "CREATED POLICY_CHANGED DRILL_FAILED DRILL_DONE" {
		t.Errorf("kept %s", got)
	}
}
