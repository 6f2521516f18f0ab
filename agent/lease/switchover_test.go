package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// preparingPrimary returns a primary whose handover has stopped nothing yet.
func preparingPrimary(t *testing.T) *agent {
	t.Helper()
	a := leasedPrimary(t)
	a.partnerGrants(a.now)
	a.witnessResponds(withOrder(lease.OrderHandOver))
	a.step(lease.HandOverProgress{ID: a.do.ID})
	return a
}

// writeUntil lets clients write during a switchover. respond stands for what still works on the target.
func (a *agent) writeUntil(end time.Duration, respond func(*agent)) {
	for a.now < a.base.Add(end) {
		a.now = a.now.Add(100 * ms)
		a.engine.Position++
		a.witnessResponds(withOrder(lease.OrderHandOver))
		respond(a)
		a.observeEngine()
	}
}

func TestPrimaryIsNotStoppedForAMissingTarget(t *testing.T) {
	a := preparingPrimary(t)
	a.writeUntil(defaultTiming().MirrorTimeout+100*ms, func(*agent) {})
	if r := a.report(); a.do.Op != lease.OpNone || a.fences != 0 || !r.Serving || r.Request != protocol.RequestExpose {
		t.Errorf("operations %v, fenced %d times, report %+v; want it running and exposing", a.dos, a.fences, r)
	}
}

func TestPrimaryExposesIfOnlyTheTargetsDatabaseIsLost(t *testing.T) {
	for name, attached := range map[string]bool{"crashed": false, "frozen": true} {
		a := preparingPrimary(t)
		a.engine.MirrorAttached = attached
		a.writeUntil(defaultTiming().MirrorTimeout+200*ms, func(a *agent) { a.partnerGrants(a.now) })
		if r := a.report(); a.do.Op != lease.OpNone || a.fences != 0 || !r.Serving || r.Request != protocol.RequestExpose {
			t.Fatalf("%s: operation %v, fenced %d times, request %v; want it exposing", name, a.do.Op, a.fences, r.Request)
		}
		a.witnessResponds(nextRevision, withOrder(lease.OrderHandOver), func(r *lease.WitnessResponse) {
			r.Right = lease.RightSole
		})
		if a.do.Op != lease.OpReleaseCommits {
			t.Fatalf("%s: operation %v once exposed, want commits to be released", name, a.do.Op)
		}
		a.finishOp()
		if a.do.Op != lease.OpNone {
			t.Errorf("%s: operation %v although the mirror still lags", name, a.do.Op)
		}
	}
}

func TestHandOverContinuesWhileTheTargetResponds(t *testing.T) {
	for name, respond := range map[string]func(*agent){
		"its database lags": func(a *agent) {
			if a.partnerGrants(a.now); a.now.Sub(a.base)%(1500*ms) == 0 {
				mirrorAttached(&a.engine)
			}
		},
		"only its database": func(a *agent) { mirrorAttached(&a.engine) },
	} {
		a := preparingPrimary(t)
		handOver := a.do
		if a.writeUntil(2*testLease, respond); a.do != handOver {
			t.Errorf("%s: operations %v", name, a.dos)
		}
	}
}

func TestLostTargetIsReportedAtOnce(t *testing.T) {
	a := preparingPrimary(t)
	a.step(lease.HandOverProgress{ID: a.do.ID, Over: true})
	a.writeUntil(testLease, func(*agent) {})
	a.at(testLease + ms)
	if a.step(lease.Tick{}); !hasAction[lease.SendWitness](a) || a.report().HearsPartner {
		t.Errorf("actions %v, report %+v", a.acts, a.report())
	}
}

func TestRestartAfterAnAbortedSwitchover(t *testing.T) {
	for want, respond := range map[protocol.Request]func(*agent){
		protocol.RequestExpose: func(*agent) {},
		protocol.RequestNone:   func(a *agent) { a.partnerGrants(a.now) },
	} {
		a := preparingPrimary(t)
		a.step(lease.HandOverProgress{ID: a.do.ID, Over: true})
		a.writeUntil(testLease, respond)
		a.witnessResponds(nextRevision)
		a.observeEngine()
		a.witnessResponds()
		a.finishOp()
		if r := a.report(); !r.Serving || r.Request != want {
			t.Errorf("serving %t with request %v, want request %v", r.Serving, r.Request, want)
		}
	}
}

func TestOnlyAMirrorThatFailedDelaysArming(t *testing.T) {
	a := solePrimary(t)
	timeToHold := func() time.Duration {
		for a.resetBase(); a.do.Op != lease.OpHold && a.now < a.base.Add(testLease); a.observeEngine(mirrorAttached) {
			a.now = a.now.Add(100 * ms)
		}
		return a.now.Sub(a.base)
	}
	if took := timeToHold(); took != 200*ms {
		t.Fatalf("a new primary held commits after %v, want two health checks", took)
	}
	mirrorDetached(&a.engine)
	for a.finishOp(); a.do.Op != lease.OpReleaseCommits && a.now < a.base.Add(testLease); a.observeEngine() {
		a.now = a.now.Add(100 * ms)
	}
	a.finishOp()
	if took := timeToHold(); took != defaultTiming().MirrorTimeout {
		t.Errorf("commits were held again after %v, want the mirror timeout", took)
	}
}

func (a *agent) failHandOver() {
	a.step(lease.EngineDone{Op: lease.OpHandOver, ID: a.do.ID, Err: "replay is paused"})
}

func TestPrimaryIsNotStoppedForAMirrorThatDoesNotApply(t *testing.T) {
	a := preparingPrimary(t)
	first := a.do
	healthy := func(a *agent) { a.partnerGrants(a.now); mirrorAttached(&a.engine) }
	a.failHandOver()
	a.writeUntil(time.Second, healthy)
	if r := a.report(); !first.Switchover || a.do.ID != first.ID || !r.Serving || !strings.Contains(r.Complaint, "paused") {
		t.Fatalf("operations %v, report %+v; want it running and naming the cause", a.dos, r)
	}
	if a.writeUntil(3*time.Second, healthy); a.do.ID == first.ID || !a.do.Switchover {
		t.Fatalf("operations %v, want a second attempt", a.dos)
	}
	a.step(lease.HandOverProgress{ID: a.do.ID})
	a.witnessResponds(nextRevision)
	if r := a.report(); a.do.Op != lease.OpNone || a.fences != 0 || !r.Serving || r.Complaint != "" {
		t.Errorf("after the switchover: operations %v, fenced %d times, report %+v", a.dos, a.fences, r)
	}
}

func TestEmergencyDoesNotWaitForTheMirrorToApply(t *testing.T) {
	for name, emergency := range map[string]func(*agent){
		"shutdown":        func(a *agent) { a.step(lease.ShutDown{}) },
		"forced failover": func(a *agent) { a.witnessResponds(nextRevision, withOrder(lease.OrderRelease)) },
	} {
		for _, betweenAttempts := range []bool{false, true} {
			a := preparingPrimary(t)
			if betweenAttempts {
				a.failHandOver()
			}
			if emergency(a); a.do.Op != lease.OpHandOver || a.do.Switchover {
				t.Fatalf("%s, between attempts %t: operation %+v", name, betweenAttempts, a.do)
			}
			a.step(lease.HandOverProgress{ID: a.do.ID})
			if a.failHandOver(); a.do.Op != lease.OpStop {
				t.Errorf("%s: operations %v, want a stop after the failed handover", name, a.dos)
			}
		}
	}
}
