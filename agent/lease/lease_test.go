package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestLeaseIsCountedFromTheRequest checks the holder's half of rule R1.
func TestLeaseIsCountedFromTheRequest(t *testing.T) {
	for _, test := range []struct {
		name  string
		grant func(a *agent)
		want  time.Duration // when service must have ended, relative to the start of the scenario
	}{
		{"of the witness", func(a *agent) {
			sent := a.now
			a.at(900 * ms)
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Sent = sent })
		}, testLease - guard},
		{"of the partner", func(a *agent) {
			sent := a.now
			a.at(900 * ms)
			a.partnerGrants(sent)
		}, testLease - guard},
		{"the later of the two", func(a *agent) {
			a.partnerGrants(a.now.Add(400 * ms))
			a.witnessResponds()
		}, 400*ms + testLease - guard},
		{"a late answer to an older request shortens nothing", func(a *agent) {
			a.witnessResponds()
			older := a.now.Add(-400 * ms)
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Sent = older })
			a.partnerGrants(older)
		}, testLease - guard},
		{"a length of its own", func(a *agent) {
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Lease = 5 * time.Second })
		}, 5*time.Second - guard},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := leasedPrimary(t)
			a.at(testLease)
			a.observeEngine() // earlier leases have expired, so it has stopped
			a.finishAnyOp()
			a.resetBase()
			test.grant(a)
			if want := a.base.Add(test.want); a.fence.Until != want || a.fence.Endless {
				t.Errorf("fence %+v, want until %v", a.fence, want)
			}
			a.at(test.want - ms)
			a.step(lease.Tick{})
			if _, _, ok := a.s.ServeUntil(a.now); !ok {
				t.Error("stopped early")
			}
			a.at(test.want)
			a.step(lease.Tick{})
			if _, _, ok := a.s.ServeUntil(a.now); ok || !hasAction[lease.Fence](a) {
				t.Errorf("not stopped: %v", a.acts)
			}
		})
	}
}

// finishAnyOp finishes the running operation, if any.
func (a *agent) finishAnyOp() {
	if a.do.Op != lease.OpNone {
		a.finishOp()
	}
}

// TestLeaseThatDoesNotCount: grants of another epoch, of another host, after a release.
func TestLeaseThatDoesNotCount(t *testing.T) {
	for _, test := range []struct {
		name  string
		grant func(a *agent)
	}{
		{"partner's of an older epoch", func(a *agent) {
			a.partnerGrants(a.now, func(e *lease.PartnerResponse) { e.Message.Epoch-- })
		}},
		{"of a host that is not the partner", func(a *agent) {
			a.partnerGrants(a.now, func(e *lease.PartnerResponse) { e.Host = "c" })
		}},
		{"witness's of an older epoch", func(a *agent) {
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Epoch-- })
		}},
		{"witness's refusal", func(a *agent) { a.witnessResponds(noLease) }},
		{"partner's refusal", func(a *agent) {
			a.partnerGrants(a.now, func(e *lease.PartnerResponse) { e.Message.Lease, e.Message.Refused = 0, "NO" })
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := fileOf("a", 2, "a")
			a := startAgent(t, "a", f, lease.Mark{})
			a.at(testLease)
			a.observeEngine()
			test.grant(a)
			if _, _, ok := a.s.ServeUntil(a.now); ok {
				t.Error("counted")
			}
		})
	}
	t.Run("of a partner that the record does not name mirror", func(t *testing.T) {
		f := fileOf("a", 2, "a")
		f.Mirror = "c"
		a := startAgent(t, "a", f, lease.Mark{})
		a.at(testLease)
		a.partnerGrants(a.now)
		if _, _, ok := a.s.ServeUntil(a.now); ok {
			t.Error("counted")
		}
	})
	t.Run("after a release", func(t *testing.T) {
		f := fileOf("a", 2, "a")
		f.Released = 2
		a := startAgent(t, "a", f, lease.Mark{})
		a.at(testLease)
		a.observeEngine()
		a.witnessResponds()
		a.partnerGrants(a.now)
		if _, _, ok := a.s.ServeUntil(a.now); ok || a.report().AskLease || a.s.PartnerMessage().AskLease {
			t.Errorf("serves, or asks for leases: %+v", a.report())
		}
	})
}

func TestSoleRightHasNoEnd(t *testing.T) {
	a := solePrimary(t)
	a.at(time.Hour)
	a.observeEngine()
	a.wantServing(true)
	if !a.fence.Endless {
		t.Errorf("fence %+v", a.fence)
	}
	if r := a.report(); r.ServesFor >= 0 || !r.AskLease {
		t.Errorf("report %+v: it needs a lease before it may ask to arm", r)
	}
}

// TestLaterEpochEndsServiceAtOnce checks rule R11: nothing else takes a right away.
func TestLaterEpochEndsServiceAtOnce(t *testing.T) {
	for name, tell := range map[string]func(a *agent){
		"by the witness": func(a *agent) { a.witnessResponds(newEpoch("b")) },
		"by the partner": func(a *agent) { a.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Primary = 2, "b" }) },
	} {
		for name2, from := range map[string]func(*testing.T) *agent{"leased": leasedPrimary, "sole": solePrimary} {
			t.Run(name+", "+name2, func(t *testing.T) {
				a := from(t)
				tell(a)
				a.wantServing(false)
				if a.fences != 1 || a.disk.Epoch != 2 || a.disk.Primary != "b" {
					t.Errorf("fenced %d times, on disk %+v", a.fences, a.disk)
				}
				a.witnessResponds(func(s *lease.WitnessResponse) { s.Epoch, s.Primary, s.Mirror, s.Lease = 1, "a", "b", testLease })
				if _, _, ok := a.s.ServeUntil(a.now); ok {
					t.Error("an older answer gave the right back")
				}
			})
		}
	}
	t.Run("errors and refusals do not", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(noLease, func(s *lease.WitnessResponse) { s.Refused = "ANYTHING" })
		a.wantServing(true)
	})
	t.Run("lower revisions are ignored", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withSoleRight, func(s *lease.WitnessResponse) { s.Revision-- })
		if a.fence.Endless {
			t.Error("an older record made it sole")
		}
	})
}
