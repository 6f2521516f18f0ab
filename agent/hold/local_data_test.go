package hold_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
)

func withCheck(r *hold.WitnessResponse) { r.LocalData.Check = "p1" }

func TestPlannedStopWaitsForItsCheck(t *testing.T) {
	for want, order := range map[hold.Op]func(*agent){
		hold.OpHandOver: func(a *agent) { a.witnessResponds(withCheck, withOrder(hold.OrderHandOver)) },
		hold.OpStop: func(a *agent) {
			a.witnessResponds(withCheck, func(r *hold.WitnessResponse) { r.Restart = a.engine.Run })
		},
	} {
		a := leasedPrimary(t)
		a.partnerGrants(a.now)
		order(a)
		for _, result := range []hold.LocalDataChecked{{Check: "p0", Passed: true}, {Check: "p1"}} {
			a.step(result)
			if a.do.Op != hold.OpNone || !a.report().Serving {
				t.Fatalf("%v: operations %v after %+v", want, a.dos, result)
			}
		}
		a.step(hold.LocalDataChecked{Check: "p1", Passed: true})
		if a.do.Op != want {
			t.Errorf("operation %v after a passed check, want %v", a.do.Op, want)
		}
	}
}

func TestHandOverIsNotRetriedAfterAWithdrawnPass(t *testing.T) {
	a := leasedPrimary(t)
	a.partnerGrants(a.now)
	a.witnessResponds(withCheck, withOrder(hold.OrderHandOver))
	a.step(hold.LocalDataChecked{Check: "p1", Passed: true})
	a.step(hold.HandOverProgress{ID: a.do.ID})
	a.step(hold.LocalDataChecked{Check: "p1"})
	running := a.engine
	a.finishOp(withFailure)
	a.engine = running
	for range 30 {
		a.now = a.now.Add(100 * ms)
		a.partnerGrants(a.now)
		a.witnessResponds(withCheck, withOrder(hold.OrderHandOver))
		a.observeEngine()
	}
	if a.do.Op != hold.OpNone || a.fences != 0 || !a.report().Serving {
		t.Errorf("operations %v, fenced %d times; want it serving", a.dos, a.fences)
	}
}
