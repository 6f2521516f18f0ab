package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func cannotRestart(e *lease.Observation) { e.Warnings = []lease.Warning{{BlocksRestart: true}} }

func promotable(e *lease.PartnerResponse) { e.Message.Engine.Promotable = true }

// everySecond calls step once a second for d, or until the database is fenced, which it reports.
func (a *agent) everySecond(d time.Duration, step func(elapsed time.Duration)) (fenced bool) {
	fences := a.fences
	for elapsed := time.Second; elapsed <= d && a.fences == fences; elapsed += time.Second {
		a.now = a.now.Add(time.Second)
		step(elapsed)
	}
	return a.fences > fences
}

func TestSoleServerThatCannotRestartKeepsRunning(t *testing.T) {
	for name, change := range map[string]func(*agent){
		"space is freed":   func(a *agent) { a.observeEngine(func(e *lease.Observation) { e.Warnings = nil }) },
		"reads end anyway": func(a *agent) { a.hangFor(hungRestartTimeout, withSoleRight) },
		"a later epoch":    func(a *agent) { a.witnessResponds(newEpoch("b")) },
	} {
		a := solePrimary(t)
		if a.everySecond(time.Minute, func(d time.Duration) {
			a.witnessResponds(withSoleRight)
			a.observeEngine(stalledFor(d), cannotRestart)
			a.step(lease.ObservationFailed{})
		}) {
			t.Fatal("killed a server that answers reads and could not start again")
		}
		if r := a.report(); r.Serving || !strings.Contains(r.Complaint, "completes no commit") {
			t.Errorf("serving: %v, error %q", r.Serving, r.Complaint)
		}
		fences := a.fences
		if change(a); a.fences == fences {
			t.Errorf("%s: the server was not stopped", name)
		}
	}
}

func TestBadDiskStopsPrimaryOnlyForAFailover(t *testing.T) {
	for fault, observe := range map[string]func(*agent, time.Duration){
		"full disk": func(a *agent, d time.Duration) { a.observeEngine(stalledFor(d), cannotRestart) },
		"hung state disk": func(a *agent, d time.Duration) {
			a.observeEngine(func(e *lease.Observation) { e.StateDiskStalled = d })
		},
	} {
		for name, respond := range map[string]func(*agent){
			"ready":          func(a *agent) { a.witnessResponds(); a.partnerGrants(a.now, promotable) },
			"never heard":    func(a *agent) { a.witnessResponds() },
			"not promotable": func(a *agent) { a.witnessResponds(); a.partnerGrants(a.now) },
			"no witness":     func(a *agent) { a.partnerGrants(a.now, promotable) },
			"perhaps exposed": func(a *agent) {
				a.step(lease.WitnessLease{Sent: a.now, Epoch: 1, Lease: testLease})
				a.partnerGrants(a.now, promotable)
			},
			"mirror without a witness": func(a *agent) {
				a.witnessResponds()
				a.partnerGrants(a.now, promotable, func(e *lease.PartnerResponse) { e.Message.WitnessUnreachable = true })
			},
			"full as well": func(a *agent) {
				a.witnessResponds()
				a.partnerGrants(a.now, promotable, func(e *lease.PartnerResponse) {
					e.Message.Engine.Warnings = []lease.Warning{{Code: "promote_space", NotReady: true}}
				})
			},
		} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				a := leasedPrimary(t)
				stopped := a.everySecond(time.Minute, func(d time.Duration) { respond(a); observe(a, d) })
				if took := a.now.Sub(a.base); stopped != (name == "ready") || a.report().AskLease == stopped || took <= 3*testLease {
					t.Fatalf("stopped: %v after %v; asks for a lease: %v", stopped, took, a.report().AskLease)
				}
				if !stopped && !a.everySecond(testLease, func(time.Duration) { a.step(lease.Tick{}) }) {
					t.Error("the lease expired without a fence")
				}
			})
		}
	}
}

func TestMirrorReportsUnreachableWitness(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.at(time.Second)
	if a.witnessResponds(); a.partnerRequests().WitnessUnreachable {
		t.Error("unreachable right after a response")
	}
	if a.at(2 * testLease); !a.partnerRequests().WitnessUnreachable {
		t.Error("reachable after a lease without a response")
	}
}

func TestStuckCommitsAreNotServing(t *testing.T) {
	a := leasedPrimary(t)
	fenced := a.everySecond(2*testLease, func(time.Duration) {
		a.step(lease.WitnessLease{Sent: a.now, Epoch: 1, Lease: testLease})
		a.observeEngine(mirrorDetached)
	})
	if r := a.report(); fenced || r.Serving || !strings.Contains(r.Complaint, "state_dir") {
		t.Errorf("fenced: %v, serving: %v, error %q", fenced, r.Serving, r.Complaint)
	}
	a.witnessResponds(withSoleRight, nextRevision)
	a.finishOp()
	if r := a.report(); !r.Serving || r.Complaint != "" {
		t.Errorf("after the save: serving: %v, error %q", r.Serving, r.Complaint)
	}
}

func TestMirrorWithHungStateDiskIsNotPromotable(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	for stalled, want := range map[time.Duration]bool{testLease: true, 2 * testLease: false} {
		a.observeEngine(func(e *lease.Observation) { e.Promotable, e.StateDiskStalled = true, stalled })
		if got := a.s.PartnerMessage().Engine.Promotable; got != want {
			t.Errorf("promotable after %v: %v", stalled, got)
		}
	}
}

func TestStrictPrimaryOutlastsAHungStateDisk(t *testing.T) {
	a := leasedPrimary(t)
	if a.everySecond(time.Minute, func(d time.Duration) {
		a.witnessResponds(func(r *lease.WitnessResponse) { r.Strict = true })
		a.partnerGrants(a.now, promotable)
		a.observeEngine(func(e *lease.Observation) { e.StateDiskStalled = d })
	}) {
		t.Error("stepped down, although the mirror could not commit alone")
	}
}
