package whole

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestBrokenLinkPutsThePairAtRisk: the condition names agents that cannot reach each other, and a switchover is not
// refused for that.
func TestBrokenLinkPutsThePairAtRisk(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		if s := view.StateOf(p.listPairs()["sales"]); s.Level != view.Fine {
			p.t.Errorf("before the fault: %+v", s)
		}
		p.onlyWitness()
		time.Sleep(10 * time.Second)
		m := p.listPairs()["sales"]
		isLink := func(r view.Remark) bool { return r.Code == "agent_unreachable" && r.Critical() }
		if m.GetCondition().GetProtection() != witnessv1.ProtectionState_PROTECTION_STATE_AT_RISK || !view.Settled(m) ||
			!slices.ContainsFunc(view.Remarks(m), isLink) {
			p.t.Errorf("got %v with %+v, want a settled pair that is at risk", m.GetCondition(), view.Remarks(m))
		}
		_, err := p.admin(p.waitForLeader().id).Switchover(p.t.Context(), &witnessv1.SwitchoverRequest{Pair: "sales", By: "test"})
		if err != nil {
			p.t.Fatal(err)
		}
		p.untilOpen(p.b, 10*time.Second)
	})
}

// TestAgentRestartIsNoOutage: the condition never says that clients cannot write, however often it is read.
func TestAgentRestartIsNoOutage(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		p.a.stopAgent()
		p.a.startAgent()
		for range 300 {
			if m := p.listPairs()["sales"]; view.StateOf(m).Level <= view.Outage {
				p.t.Fatalf("got %+v from %v", view.StateOf(m), m.GetCondition())
			}
			time.Sleep(time.Millisecond)
		}
		p.checkUnchanged()
	})
}
