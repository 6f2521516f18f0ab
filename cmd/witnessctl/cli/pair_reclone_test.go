package cli

import (
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestRecloneAwaitsFirstChecks(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptProcedure("Reclone", &witnessv1.RecloneResponse{Procedure: procedureID}, &procedureScript{
			kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, outcome: doneOutcome("db2 was cloned"),
			steps: []stepAt{{0, witnessv1.ProcedureStep_PROCEDURE_STEP_CLONE}}, end: 2 * procedureWatchTimeout,
		})
		const pendingReads = 4
		reads := 0
		c.servePair(func() *witnessv1.Pair {
			p := nodetest.Pair("sales")
			if reads++; reads <= pendingReads {
				p.Hosts[1].Report.Engine.Warnings = []*witnessv1.Warning{{Code: "checks_pending", Host: "db2"}}
			}
			return p
		})
		c.expect("pair reclone sales db2", exitDone, "now sales: armed")
		if got := len(c.Calls("GetPair")); got != pendingReads+1 {
			t.Errorf("read the pair %d times, want %d", got, pendingReads+1)
		}
	})
}
