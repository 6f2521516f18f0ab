package lease_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

func withCheck(r *lease.WitnessResponse) { r.LocalData.Check = "p1" }

func TestPlannedStopWaitsForItsCheck(t *testing.T) {
	for want, order := range map[lease.Op]func(*agent){
		lease.OpHandOver: func(a *agent) { a.witnessResponds(withCheck, withOrder(lease.OrderHandOver)) },
		lease.OpStop: func(a *agent) {
			a.witnessResponds(withCheck, func(r *lease.WitnessResponse) { r.Restart = a.engine.Run })
		},
	} {
		a := leasedPrimary(t)
		a.partnerGrants(a.now)
		order(a)
		for _, result := range []lease.LocalDataChecked{{Check: "p0", Passed: true}, {Check: "p1"}} {
			a.step(result)
			if a.do.Op != lease.OpNone || !a.report().Serving {
				t.Fatalf("%v: operations %v after %+v", want, a.dos, result)
			}
		}
		a.step(lease.LocalDataChecked{Check: "p1", Passed: true})
		if a.do.Op != want {
			t.Errorf("operation %v after a passed check, want %v", a.do.Op, want)
		}
	}
}

func TestHandOverIsNotRetriedAfterAWithdrawnPass(t *testing.T) {
	a := leasedPrimary(t)
	a.partnerGrants(a.now)
	a.witnessResponds(withCheck, withOrder(lease.OrderHandOver))
	a.step(lease.LocalDataChecked{Check: "p1", Passed: true})
	a.step(lease.HandOverProgress{ID: a.do.ID})
	a.step(lease.LocalDataChecked{Check: "p1"})
	running := a.engine
	a.finishOp(withFailure)
	a.engine = running
	for range 30 {
		a.now = a.now.Add(100 * ms)
		a.partnerGrants(a.now)
		a.witnessResponds(withCheck, withOrder(lease.OrderHandOver))
		a.observeEngine()
	}
	if a.do.Op != lease.OpNone || a.fences != 0 || !a.report().Serving {
		t.Errorf("operations %v, fenced %d times; want it serving", a.dos, a.fences)
	}
}
