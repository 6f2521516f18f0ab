package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestFileIsSavedFirst checks rule R7: Save precedes every other action except fencing, which needs no right.
func TestFileIsSavedFirst(t *testing.T) {
	for name, story := range map[string]func() *agent{
		"primary learns of a later epoch":    func() *agent { a := leasedPrimary(t); a.witnessResponds(newEpoch("b")); return a },
		"primary learns it from the partner": func() *agent { a := leasedPrimary(t); a.partnerRequests(laterEpoch); return a },
		"mirror is told to promote": func() *agent {
			a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
			a.witnessResponds(newEpoch("b"))
			return a
		},
		"mirror learns it from the partner": func() *agent {
			a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
			a.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Primary = 2, "b" })
			return a
		},
		"database that died": func() *agent {
			a := leasedPrimary(t)
			a.step(lease.EngineExited{Reason: "test"})
			a.finishOp()
			return a
		},
		"shorter policy": func() *agent {
			a := leasedPrimary(t)
			a.witnessResponds(nextRevision, func(s *lease.WitnessResponse) { s.Timing.Lease = time.Second })
			return a
		},
		"first answer": func() *agent { a := startWithoutFile(t, "b"); a.witnessResponds(); return a },
	} {
		t.Run(name, func(t *testing.T) {
			a := story()
			if !hasAction[lease.Save](a) {
				t.Fatalf("nothing was saved: %v", a.acts)
			}
			saved := false
			for _, done := range slices.Backward(a.acts) {
				switch act := done.(type) {
				case lease.Save:
					saved = true
				case lease.Fence, lease.Note:
				case lease.Do:
					if saved && act.Op != lease.OpNone {
						t.Errorf("%v begun before the file was saved: %v", act.Op, a.acts)
					}
				default:
					if saved {
						t.Errorf("%T before the file was saved: %v", act, a.acts)
					}
				}
			}
		})
	}
}

func laterEpoch(s *lease.PartnerMessage) { s.Epoch, s.Primary = s.Epoch+1, "b" }

// TestPartnerLease checks the granter's half of rules R1 and R7.
func TestPartnerLease(t *testing.T) {
	for _, test := range []struct {
		name  string
		file  lease.File
		story func(a *agent)
		ask   func(*lease.PartnerMessage)
		want  string // why it is refused; empty: granted
	}{
		{"to the file's primary of the file's epoch", fileOf("b", 2, "a"), nil, nil, ""},
		{"before the witness has answered", fileOf("b", 2, "a"), nil, nil, ""},
		{"not for an older epoch", fileOf("b", 2, "a"), nil, func(s *lease.PartnerMessage) { s.Epoch = 1 }, "STALE_EPOCH"},
		{"for a later epoch, once that is in the file", fileOf("b", 2, "a"), nil,
			func(s *lease.PartnerMessage) { s.Epoch, s.Primary = 3, "a" }, ""},
		{"not by the primary", fileOf("b", 2, "b"), nil, func(s *lease.PartnerMessage) { s.Primary = "b" }, "NOT_PRIMARY"},
		{"not by a host that is not that epoch's mirror", func() lease.File {
			f := fileOf("b", 2, "a")
			f.Mirror = "c"
			return f
		}(), nil, nil, "NOT_PRIMARY"},
		{"not while forming", fileOf("b", 0, "a"), nil, func(s *lease.PartnerMessage) { s.Epoch = 0 }, "FORMING"},
		{"not after the partner reported its release", fileOf("b", 2, "a"), func(a *agent) {
			a.partnerRequests(func(s *lease.PartnerMessage) { s.Released, s.AskLease = 2, false })
		}, nil, "EPOCH_RELEASED"},
		{"not after the witness reported it", fileOf("b", 2, "a"), func(a *agent) {
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Released = 2 })
		}, nil, "EPOCH_RELEASED"},
		{"not while leases are withheld", fileOf("b", 2, "a"), func(a *agent) { a.witnessResponds(withOrder(lease.OrderWithhold)) }, nil,
			"LEASE_WITHHELD"},
		{"again to a primary that has a later record than that", fileOf("b", 2, "a"), func(a *agent) {
			a.witnessResponds(withOrder(lease.OrderWithhold))
		}, func(s *lease.PartnerMessage) { s.Revision += 5 }, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := startAgent(t, "b", test.file, lease.Mark{})
			a.at(testLease) // the promise assumed at startup has expired
			a.observeEngine()
			if test.story != nil {
				test.story(a)
			}
			reply := a.partnerRequests(func(s *lease.PartnerMessage) {
				if test.ask != nil {
					test.ask(s)
				}
			})
			if reply.Refused != test.want || (reply.Lease == testLease) != (test.want == "") || reply.AskLease {
				t.Errorf("replied %+v, want refusal %q", reply, test.want)
			}
			promise := testLease
			if test.want != "" {
				promise = 0
			}
			if got := a.report().Promise; got != promise {
				t.Errorf("promise %v, want %v", got, promise)
			}
		})
	}
	t.Run("to a host that is not the partner", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 2, "a"), lease.Mark{})
		a.step(lease.PartnerRequest{Host: "z", Message: lease.PartnerMessage{Pair: "p1", Epoch: 2, Primary: "z", AskLease: true}})
		if reply := firstAction[lease.ReplyPartner](a).Message; reply.Lease > 0 || reply.Refused == "" {
			t.Errorf("replied %+v", reply)
		}
	})
	t.Run("without a file", func(t *testing.T) {
		a := startWithoutFile(t, "b")
		a.step(lease.PartnerRequest{Host: "a", Message: lease.PartnerMessage{Pair: "p1", Epoch: 2, Primary: "a", AskLease: true}})
		if reply := firstAction[lease.ReplyPartner](a).Message; reply.Lease > 0 || reply.Refused == "" || a.saved {
			t.Errorf("replied %+v, saved %t", reply, a.saved)
		}
	})
}

// TestPromiseIsWaitedFor: a mirror that was told to promote serves when its own promise has run out, and not a
// millisecond before, whatever the witness grants.
func TestPromiseIsWaitedFor(t *testing.T) {
	for _, test := range []struct {
		name  string
		begin func(t *testing.T) *agent
		want  time.Duration // after the beginning
	}{
		{"its last grant", func(t *testing.T) *agent {
			a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
			a.at(10 * time.Second)
			a.partnerRequests()
			return a.resetBase()
		}, testLease},
		{"after a restart, the longest lease in its file", func(t *testing.T) *agent {
			f := fileOf("b", 1, "a")
			f.Longest = 7 * time.Second
			return startAgent(t, "b", f, lease.Mark{})
		}, 7 * time.Second},
		{"without a file, the longest that the witness knows, from its start", func(t *testing.T) *agent {
			a := startWithoutFile(t, "b")
			a.at(time.Second)
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Longest = 7 * time.Second })
			a.at(0)
			return a
		}, 7 * time.Second},
		{"none, if the primary released", func(t *testing.T) *agent {
			a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
			a.s = lease.New("b", a.s.File, true, lease.Mark{}, a.now.Add(-testLease)) // The promise of its start has ended.
			a.partnerRequests()
			a.at(100 * ms)
			a.partnerRequests(func(s *lease.PartnerMessage) { s.Released, s.AskLease = 1, false })
			a.at(0)
			return a
		}, 200 * ms},
		{"a release of an older epoch shortens nothing", func(t *testing.T) *agent {
			a := startAgent(t, "b", fileOf("b", 2, "a"), lease.Mark{})
			a.partnerRequests()
			a.at(100 * ms)
			a.partnerRequests(func(s *lease.PartnerMessage) { s.Released, s.AskLease = 1, false })
			a.at(0)
			return a
		}, testLease},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := test.begin(t)
			a.at(200 * ms)
			a.observeEngine()
			a.witnessResponds(newEpoch("b"))
			a.at(test.want - ms)
			a.witnessResponds()
			a.step(lease.Tick{})
			if _, _, ok := a.s.ServeUntil(a.now); ok && test.want > 200*ms {
				t.Fatal("serves while its promise may be out")
			}
			a.at(test.want)
			a.witnessResponds()
			if _, _, ok := a.s.ServeUntil(a.now); !ok || a.do.Op != lease.OpPromote {
				t.Errorf("does not serve, operations %v", a.dos)
			}
		})
	}
}

// TestEpochFromThePartnerBringsNoRecord: the partner reports only the primary of a later epoch, not its record.
func TestEpochFromThePartnerBringsNoRecord(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Revision, s.Longest = 2, 99, 9*time.Second })
	if f := a.disk; f.Epoch != 2 || f.Revision != 10 || f.Longest != 9*time.Second || f.Primary != "a" || f.Mirror != "b" {
		t.Errorf("on disk %+v: the revision identifies its policy", f)
	}
	p := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	p.at(testLease)
	p.observeEngine()
	p.witnessResponds(withPause)
	p.witnessResponds(withPause, nextRevision)
	p.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Primary, s.AskLease = 2, "b", false })
	p.step(lease.Tick{})
	if _, _, ok := p.s.ServeUntil(p.now); ok {
		t.Error("serves on the right of the epoch before")
	}
	p.partnerGrants(p.now)
	if until, endless, ok := p.s.ServeUntil(p.now); !ok || endless || until != p.now.Add(testLease-guard) {
		t.Errorf("serves until %v, endless %t, %t; want one lease", until, endless, ok)
	}
}

// TestForget: a host that leaves the pair stops managing its database, but does not lift a fence.
func TestForget(t *testing.T) {
	for _, test := range []struct {
		name   string
		a      func(t *testing.T) *agent
		fenced bool
	}{
		{"primary that is already unmanaged", func(t *testing.T) *agent {
			a := solePrimary(t)
			a.witnessResponds(withSoleRight, withOrder(lease.OrderUnmanage))
			a.finishOp() // stop managing
			return a
		}, false},
		{"primary that serves by right", leasedPrimary, false},
		{"primary that was fenced", func(t *testing.T) *agent {
			a := leasedPrimary(t)
			a.step(lease.Fenced{Why: "test"})
			return a
		}, true},
		{"primary by break glass", func(t *testing.T) *agent {
			f := fileOf("a", 1000001, "a")
			f.Override = true
			a := startAgent(t, "a", f, lease.Mark{})
			a.observeEngine()
			a.at(10 * time.Second)
			for range 3 {
				a.step(lease.Tick{})
				a.finishAnyOp()
				a.observeEngine()
			}
			a.wantServing(true)
			return a
		}, true},
		{"mirror", replicatingMirror, false},
		{"mirror whose database was not checked yet", func(t *testing.T) *agent {
			return startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := test.a(t)
			a.fences = 0
			a.step(lease.Forget{})
			if a.s.Known || a.s.OtherRight(a.now) || (a.fences > 0) != test.fenced {
				t.Errorf("known %t, fenced %d times", a.s.Known, a.fences)
			}
			if a.step(lease.Tick{}); hasAction[lease.Renew](a) || hasAction[lease.Do](a) {
				t.Errorf("did %v", a.acts)
			}
		})
	}
}

// TestForgetAfterRestart: a primary that was handed back needs no lease, unless another host has succeeded it.
func TestForgetAfterRestart(t *testing.T) {
	for e, fenced := range map[lease.Forget]bool{
		{}: true, {Unmanaged: true}: false, {Unmanaged: true, Superseded: true}: true,
	} {
		a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
		a.fences = 0
		if a.step(e); (a.fences > 0) != fenced {
			t.Errorf("%+v: fenced %d times", e, a.fences)
		}
	}
}

func TestSupersededPrimaryStops(t *testing.T) {
	for _, a := range []*agent{leasedPrimary(t), solePrimary(t)} {
		a.fences = 0
		if a.step(lease.Forget{Superseded: true}); a.fences == 0 {
			t.Error("it keeps running beside the pair's primary")
		}
	}
}

func TestOtherRight(t *testing.T) {
	for _, test := range []struct {
		name string
		a    *agent
		want bool
	}{
		{"primary", leasedPrimary(t), true},
		{"mirror with a promise", startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{}), true},
		{"mirror without", func() *agent { a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{}); a.at(testLease); return a }(), false},
		{"forming", startAgent(t, "b", fileOf("b", 0, "a"), lease.Mark{}), false},
		{"no file", startWithoutFile(t, "b"), false},
	} {
		if got := test.a.s.OtherRight(test.a.now); got != test.want {
			t.Errorf("%s: %t", test.name, got)
		}
	}
}

func TestNewEpochIsSavedOnce(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	saves := 0
	for _, action := range a.witnessResponds(newEpoch("b")) {
		if _, ok := action.(lease.Save); ok {
			saves++
		}
	}
	if saves != 1 || a.disk.Epoch != 2 || a.disk.Revision != 11 {
		t.Errorf("%d saves left %+v", saves, a.disk)
	}
}

func TestOnlyARevisionIsSavedAhead(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*lease.WitnessResponse)
		want   bool
	}{
		"exposure":      {withSoleRight, true},
		"same revision": {func(e *lease.WitnessResponse) { e.Revision-- }, false},
		"longer lease":  {func(e *lease.WitnessResponse) { e.Longest *= 2 }, false},
		"new epoch":     {newEpoch("b"), false},
	} {
		a := leasedPrimary(t)
		var file lease.File
		var ahead bool
		a.witnessResponds(nextRevision, test.change, func(e *lease.WitnessResponse) {
			file, ahead = a.s.NextRevision(*e, a.now)
		})
		if ahead != test.want || ahead && file != a.disk {
			t.Errorf("%s: saved ahead %t with %+v, and the response saved %+v", name, ahead, file, a.disk)
		}
	}
}

func TestLeaseWithoutItsRecord(t *testing.T) {
	a := leasedPrimary(t)
	before := a.fence.Until
	a.at(500 * ms)
	if a.step(lease.WitnessLease{Sent: a.now, Epoch: 2, Lease: testLease}); a.fence.Until != before {
		t.Error("another epoch's lease counted")
	}
	if a.step(lease.WitnessLease{Sent: a.base.Add(400 * ms), Epoch: 1, Lease: testLease}); a.fence.Until != before.Add(400*ms) {
		t.Errorf("the lease was extended by %v, want 400ms", a.fence.Until.Sub(before))
	}
	if a.step(lease.WitnessLease{Sent: a.now, Epoch: 1, Challenge: 7}); a.s.Report(a.now).Challenge != 7 {
		t.Error("the challenge is not echoed")
	}
	a.step(lease.Fenced{Why: "test"})
	if a.step(lease.WitnessLease{Sent: a.now, Epoch: 1, Lease: testLease}); hasAction[lease.Renew](a) {
		t.Error("it opened a fenced database")
	}
}

// TestPartnerRevealsLongerLeases: the epoch file went back to before a change of epoch and of policy (rule R7).
func TestPartnerRevealsLongerLeases(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Longest, s.AskLease = 2, 4*testLease, false })
	if a.at(3 * testLease); !a.s.OtherRight(a.now) {
		t.Error("the promise has ended within a lease that the previous start may have granted")
	}
}
