package hold_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
)

// TestRelease checks rule R9: stop, save, then report. A release is final.
func TestRelease(t *testing.T) {
	t.Run("database died: stopped, saved, then reported", func(t *testing.T) {
		a := leasedPrimary(t)
		a.step(hold.EngineExited{Reason: "test"})
		a.wantServing(false)
		if a.do.Op != hold.OpStop || a.disk.Released != 0 || a.report().AskLease || a.s.PartnerMessage().AskLease {
			t.Fatalf("operations %v, on disk %+v, report %+v", a.dos, a.disk, a.report())
		}
		a.finishOp()
		if a.disk.Released != 1 || a.disk.ReleasedEverything || a.report().Released != 1 || a.s.PartnerMessage().Released != 1 {
			t.Fatalf("on disk %+v", a.disk)
		}
		order := []string{}
		for _, act := range a.acts {
			switch act.(type) {
			case hold.Save:
				order = append(order, "save")
			case hold.SendWitness:
				order = append(order, "witness")
			case hold.SendPartner:
				order = append(order, "partner")
			}
		}
		if len(order) != 3 || order[0] != "save" {
			t.Errorf("in the order %v", order)
		}
		// It is final: grants are ignored, and nothing is started.
		a.at(100 * ms)
		a.witnessResponds()
		a.partnerGrants(a.now)
		a.observeEngine()
		if _, _, ok := a.s.ServeUntil(a.now); ok || a.do.Op != hold.OpNone {
			t.Errorf("serves: %t, operations %v", ok, a.dos)
		}
		a.observeEngine(func(e *hold.Observation) { e.Running, e.Role = true, hold.RoleMirror }) // started externally
		if a.do.Op != hold.OpStop {
			t.Errorf("operations %v", a.dos)
		}
		// The way back is a new epoch for the same primary.
		a.witnessResponds(newEpoch("a"))
		a.witnessResponds()
		if a.do.Op != hold.OpPromote || a.disk.Epoch != 2 || a.report().Released != 1 {
			t.Errorf("operations %v, on disk %+v", a.dos, a.disk)
		}
	})
	t.Run("a new start does not serve a released epoch", func(t *testing.T) {
		f := fileOf("a", 1, "a")
		f.Released = 1
		a := startAgent(t, "a", f, hold.Mark{Epoch: 1, Endless: true})
		a.at(time.Minute)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		a.witnessResponds(withSoleRight, nextRevision)
		if _, _, ok := a.s.ServeUntil(a.now); ok {
			t.Error("serves")
		}
	})
	t.Run("nor one that lost its file, if the witness has learned of the release", func(t *testing.T) {
		for _, r := range []hold.Right{hold.RightSole, hold.RightLeased} {
			a := startWithoutFile(t, "a")
			a.observeEngine()
			msg := func(s *hold.WitnessResponse) { s.Right, s.Released = r, s.Epoch }
			a.witnessResponds(msg)
			a.at(lease)
			a.witnessResponds(msg)
			a.witnessResponds(msg, nextRevision)
			if _, _, ok := a.s.ServeUntil(a.now); ok || a.disk.Released != 1 {
				t.Errorf("%v: serves: %t, on disk %+v", r, ok, a.disk)
			}
		}
	})
}

// TestDatabaseDied: if the mirror was just attached and a witness can promote it, a failover is the faster
// recovery. Otherwise the database is restarted in place.
func TestDatabaseDied(t *testing.T) {
	for _, test := range []struct {
		name    string
		a       func(t *testing.T) *agent
		release bool
	}{
		{"leased, mirror attached", leasedPrimary, true},
		{"leased, mirror detached", func(t *testing.T) *agent { a := leasedPrimary(t); a.observeEngine(mirrorDetached); return a }, false},
		{"leased, mirror attached, but the witness is lost", func(t *testing.T) *agent {
			a := leasedPrimary(t)
			for at := 500 * ms; at <= 2*lease; at += 500 * ms {
				a.at(at)
				a.partnerGrants(a.now)
				a.observeEngine()
			}
			return a
		}, false},
		{"sole", solePrimary, false},
		{"sole, mirror attached", func(t *testing.T) *agent { a := solePrimary(t); a.observeEngine(mirrorAttached); return a }, false},
		{"arm sent", armablePrimary, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := test.a(t)
			a.step(hold.EngineExited{Reason: "test"})
			if stop := a.do.Op == hold.OpStop; stop != test.release {
				t.Fatalf("operations %v", a.dos)
			}
			if test.release {
				return
			}
			a.now = a.now.Add(10 * ms)
			a.engine.Running, a.engine.Role = false, hold.RoleNone
			a.observeEngine()
			a.partnerGrants(a.now)
			a.witnessResponds(func(s *hold.WitnessResponse) { s.Right = a.s.Status(a.now).Right })
			if a.do.Op != hold.OpPromote {
				t.Errorf("not restarted: %v", a.dos)
			}
		})
	}
	t.Run("of a mirror: nothing is released", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 1, "a"), hold.Mark{})
		a.observeEngine()
		a.finishOp()
		a.step(hold.EngineExited{Reason: "test"})
		if a.disk.Released != 0 || a.do.Op == hold.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
}

// TestDatabaseHangs: a database that fails every health check for three leases is treated as dead.
func TestDatabaseHangs(t *testing.T) {
	// silence fails every health check for d, while the witness or only the partner responds.
	silence := func(a *agent, d time.Duration, witness bool) {
		for at := a.now.Sub(a.base); at < d; {
			at += 500 * ms
			a.at(at)
			if witness {
				a.witnessResponds()
			} else {
				a.partnerGrants(a.now)
			}
			a.step(hold.ObservationFailed{Answered: at%time.Second == 0}) // a database that only returns errors is down too
		}
	}
	t.Run("not before that", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine()
		silence(a, 3*lease, true)
		if a.do.Op != hold.OpNone {
			t.Errorf("operations %v", a.dos)
		}
		silence(a, 3*lease+500*ms, true)
		if a.do.Op != hold.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("also while an operation runs", func(t *testing.T) {
		a := leasedPrimary(t)
		a.step(hold.EngineExited{Reason: "test"}) // so that it must be brought up and made to hold again
		a = leasedPrimary(t)
		a.observeEngine(func(e *hold.Observation) { e.Run = "2" })
		a.finishOp()
		a.observeEngine(mirrorAttached)
		if a.do.Op != hold.OpHold {
			t.Fatalf("operations %v", a.dos)
		}
		a.resetBase()
		silence(a, 3*lease+500*ms, true)
		if a.do.Op != hold.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("also if this start has never seen it", func(t *testing.T) {
		a := startAgent(t, "a", fileOf("a", 1, "a"), hold.Mark{})
		silence(a, 3*lease+500*ms, true)
		if a.do.Op != hold.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("without a witness it is restarted in place", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine()
		silence(a, 3*lease+500*ms, false)
		if a.fences != 1 || a.disk.Released != 0 {
			t.Fatalf("fenced %d times, on disk %+v", a.fences, a.disk)
		}
		a.now = a.now.Add(100 * ms)
		a.observeEngine()
		a.partnerGrants(a.now)
		if a.do.Op != hold.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("sole: no other host could serve", func(t *testing.T) {
		a := solePrimary(t)
		a.at(time.Hour)
		a.witnessResponds(withSoleRight)
		a.wantServing(true)
	})
	t.Run("promotion takes its time", func(t *testing.T) {
		a := startAgent(t, "a", fileOf("a", 1, "a"), hold.Mark{})
		a.at(lease)
		a.observeEngine()
		a.witnessResponds()
		a.resetBase()
		silence(a, time.Minute, true)
		if a.do.Op != hold.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
}

// TestHandOver checks the primary's part of a switchover.
func TestHandOver(t *testing.T) {
	ask := func(s *hold.WitnessResponse) { s.Ask, s.AskEpoch = hold.OrderHandOver, s.Epoch }
	t.Run("the right lasts until the hand-over has ended", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		if a.do.Op != hold.OpHandOver {
			t.Fatalf("operations %v", a.dos)
		}
		for at := 500 * ms; at <= 10*time.Second; at += 500 * ms {
			a.at(at)
			a.witnessResponds(ask)
			a.observeEngine()
			if a.fences > 0 || !a.report().AskLease || !a.s.PartnerMessage().AskLease {
				t.Fatalf("after %v: fenced %d times, report %+v", at, a.fences, a.report())
			}
		}
		a.finishOp(withAllCommits)
		if a.disk.Released != 1 || !a.disk.ReleasedEverything || a.report().AskLease {
			t.Errorf("on disk %+v", a.disk)
		}
		if _, _, ok := a.s.ServeUntil(a.now); ok {
			t.Error("serves")
		}
	})
	t.Run("its leases run out meanwhile: fenced, stopped, released without everything", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		a.at(lease)
		a.step(hold.Tick{})
		if a.fences != 1 {
			t.Fatalf("fenced %d times", a.fences)
		}
		a.step(hold.Tick{})
		a.finishOp()
		if a.disk.Released != 1 || a.disk.ReleasedEverything {
			t.Errorf("on disk %+v", a.disk)
		}
	})
	t.Run("it fails: stopped without a handover", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		a.finishOp(withFailure)
		if a.do.Op != hold.OpStop {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp()
		if a.disk.Released != 1 || a.disk.ReleasedEverything {
			t.Errorf("on disk %+v", a.disk)
		}
	})
	t.Run("withdrawn before it has ended: shut, and opened by a new answer", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		a.at(100 * ms)
		a.witnessResponds(nextRevision)
		if a.fences != 1 || a.disk.Released != 0 {
			t.Fatalf("fenced %d times, on disk %+v", a.fences, a.disk)
		}
		a.at(200 * ms)
		a.observeEngine()
		a.witnessResponds()
		if a.do.Op != hold.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("withdrawn before anything was stopped: keeps serving", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		a.step(hold.HandOverProgress{ID: a.do.ID})
		a.at(100 * ms)
		a.witnessResponds(nextRevision)
		if a.fences != 0 || a.do.Op != hold.OpNone || a.disk.Released != 0 || !a.s.Status(a.now).Serving {
			t.Fatalf("fenced %d times, operations %v, %+v", a.fences, a.dos, a.s.Status(a.now))
		}
		a.witnessResponds(withOrder(hold.OrderHandOver), nextRevision)
		a.step(hold.HandOverProgress{ID: a.do.ID - 1}) // of the first, and late
		if a.do.Op != hold.OpHandOver {
			t.Fatalf("asked again, operations %v", a.dos)
		}
		a.witnessResponds(nextRevision)
		if a.fences != 1 {
			t.Errorf("fenced %d times", a.fences)
		}
	})
	t.Run("withdrawn when it was about to stop: shut", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		a.step(hold.HandOverProgress{ID: a.do.ID})
		a.step(hold.HandOverProgress{ID: a.do.ID, Over: true})
		if a.witnessResponds(nextRevision); a.fences != 1 {
			t.Errorf("fenced %d times", a.fences)
		}
	})
	t.Run("nothing is stopped for it without a mirror", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		if a.do.Op != hold.OpNone {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("nor for what was asked longer ago than a lease", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.witnessResponds(withOrder(hold.OrderHandOver))
		for at := 500 * ms; at <= lease+500*ms; at += 500 * ms { // the witness is lost
			a.at(at)
			a.partnerGrants(a.now)
			a.observeEngine()
		}
		a.observeEngine(mirrorAttached)
		if a.do.Op != hold.OpNone {
			t.Fatalf("operations %v", a.dos)
		}
		a.witnessResponds(ask)
		if a.do.Op != hold.OpHandOver {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("nor for another epoch", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(hold.OrderHandOver), func(s *hold.WitnessResponse) { s.AskEpoch = 0 })
		if a.do.Op != hold.OpNone {
			t.Errorf("operations %v", a.dos)
		}
	})
}

// TestReleaseIsAskedByThePartner checks rule R14's other path.
func TestReleaseIsAskedByThePartner(t *testing.T) {
	for _, test := range []struct {
		name     string
		epoch    hold.Epoch
		revision hold.Revision
		want     bool
	}{
		{"from a later record", 1, 11, true},
		{"from the same record: it has not asked", 1, 10, false},
		{"from an older record: it was long ago", 1, 9, false},
		{"for another epoch", 2, 11, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := leasedPrimary(t)
			a.partnerRequests(func(s *hold.PartnerMessage) {
				s.AskLease, s.ReleaseAsked, s.Revision = false, test.epoch, test.revision
			})
			if got := a.do.Op == hold.OpHandOver; got != test.want {
				t.Errorf("operations %v", a.dos)
			}
		})
	}
	t.Run("the mirror relays the request", func(t *testing.T) {
		for ask, want := range map[hold.Order]hold.Epoch{hold.OrderRelease: 1, hold.OrderWithhold: 1, hold.OrderHandOver: 0, hold.OrderUnmanage: 0} {
			a := startAgent(t, "b", fileOf("b", 1, "a"), hold.Mark{})
			a.step(hold.Tick{}) // first contact
			a.witnessResponds(withOrder(ask))
			if got := a.s.PartnerMessage().ReleaseAsked; got != want {
				t.Errorf("%v: passes on %d", ask, got)
			}
			if (want > 0) != hasAction[hold.SendPartner](a) {
				t.Errorf("%v: %v", ask, a.acts)
			}
		}
	})
}

// TestPartnerReleased checks that the release of one epoch does not carry over to a later epoch.
func TestPartnerReleased(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), hold.Mark{})
	a.partnerRequests(func(s *hold.PartnerMessage) { s.Released, s.ReleasedEverything = 1, true })
	if r := a.report(); r.PartnerReleased != 1 || !r.PartnerReleasedEverything {
		t.Fatalf("report %+v", r)
	}
	a.witnessResponds(newEpoch("b"))
	a.witnessResponds(newEpoch("a"))
	a.partnerRequests(func(s *hold.PartnerMessage) { s.Released, s.ReleasedEverything = 3, false })
	if r := a.report(); r.PartnerReleased != 3 || r.PartnerReleasedEverything {
		t.Errorf("report %+v: the mirror of epoch 3 may lack commits", r)
	}
	a.partnerRequests(func(s *hold.PartnerMessage) { s.Released, s.ReleasedEverything = 3, true })
	if r := a.report(); !r.PartnerReleasedEverything {
		t.Errorf("report %+v", r)
	}
}
