package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// TestRelease checks rule R9: stop, save, then report. A release is final.
func TestRelease(t *testing.T) {
	t.Run("database died: stopped, saved, then reported", func(t *testing.T) {
		a := leasedPrimary(t)
		a.step(lease.EngineExited{Reason: "test"})
		a.wantServing(false)
		if a.do.Op != lease.OpStop || a.disk.Released != 0 || a.report().AskLease || a.s.PartnerMessage().AskLease {
			t.Fatalf("operations %v, on disk %+v, report %+v", a.dos, a.disk, a.report())
		}
		a.finishOp()
		if a.disk.Released != 1 || a.disk.ReleasedEverything || a.report().Released != 1 || a.s.PartnerMessage().Released != 1 {
			t.Fatalf("on disk %+v", a.disk)
		}
		order := []string{}
		for _, act := range a.acts {
			switch act.(type) {
			case lease.Save:
				order = append(order, "save")
			case lease.SendWitness:
				order = append(order, "witness")
			case lease.SendPartner:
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
		if _, _, ok := a.s.ServeUntil(a.now); ok || a.do.Op != lease.OpNone {
			t.Errorf("serves: %t, operations %v", ok, a.dos)
		}
		a.observeEngine(func(e *lease.Observation) { e.Running, e.Role = true, lease.RoleMirror }) // started externally
		if a.do.Op != lease.OpStop {
			t.Errorf("operations %v", a.dos)
		}
		// The way back is a new epoch for the same primary.
		a.witnessResponds(newEpoch("a"))
		a.witnessResponds()
		if a.do.Op != lease.OpPromote || a.disk.Epoch != 2 || a.report().Released != 1 {
			t.Errorf("operations %v, on disk %+v", a.dos, a.disk)
		}
	})
	t.Run("a new start does not serve a released epoch", func(t *testing.T) {
		f := fileOf("a", 1, "a")
		f.Released = 1
		a := startAgent(t, "a", f, lease.Mark{Epoch: 1, Endless: true})
		a.at(time.Minute)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		a.witnessResponds(withSoleRight, nextRevision)
		if _, _, ok := a.s.ServeUntil(a.now); ok {
			t.Error("serves")
		}
	})
	t.Run("nor one that lost its file, if the witness has learned of the release", func(t *testing.T) {
		for _, r := range []lease.Right{lease.RightSole, lease.RightLeased} {
			a := startWithoutFile(t, "a")
			a.observeEngine()
			msg := func(s *lease.WitnessResponse) { s.Right, s.Released = r, s.Epoch }
			a.witnessResponds(msg)
			a.at(testLease)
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
			for at := 500 * ms; at <= 2*testLease; at += 500 * ms {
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
			a.step(lease.EngineExited{Reason: "test"})
			if stop := a.do.Op == lease.OpStop; stop != test.release {
				t.Fatalf("operations %v", a.dos)
			}
			if test.release {
				return
			}
			a.now = a.now.Add(10 * ms)
			a.engine.Running, a.engine.Role = false, lease.RoleNone
			a.observeEngine()
			a.partnerGrants(a.now)
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Right = a.s.Status(a.now).Right })
			if a.do.Op != lease.OpPromote {
				t.Errorf("not restarted: %v", a.dos)
			}
		})
	}
	t.Run("of a mirror: nothing is released", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		a.finishOp()
		a.step(lease.EngineExited{Reason: "test"})
		if a.disk.Released != 0 || a.do.Op == lease.OpStop {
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
			a.step(lease.ObservationFailed{Answered: at%time.Second == 0}) // a database that only returns errors is down too
		}
	}
	t.Run("not before that", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine()
		silence(a, 3*testLease, true)
		if a.do.Op != lease.OpNone {
			t.Errorf("operations %v", a.dos)
		}
		silence(a, 3*testLease+500*ms, true)
		if a.do.Op != lease.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("also while an operation runs", func(t *testing.T) {
		a := leasedPrimary(t)
		a.step(lease.EngineExited{Reason: "test"}) // so that it must be brought up and made to hold again
		a = leasedPrimary(t)
		a.observeEngine(func(e *lease.Observation) { e.Run = "2" })
		a.finishOp()
		a.observeEngine(mirrorAttached)
		if a.do.Op != lease.OpHold {
			t.Fatalf("operations %v", a.dos)
		}
		a.resetBase()
		silence(a, 3*testLease+500*ms, true)
		if a.do.Op != lease.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("also if this start has never seen it", func(t *testing.T) {
		a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
		silence(a, 3*testLease+500*ms, true)
		if a.do.Op != lease.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("without a witness it is restarted in place", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine()
		silence(a, 3*testLease+500*ms, false)
		if a.fences != 1 || a.disk.Released != 0 {
			t.Fatalf("fenced %d times, on disk %+v", a.fences, a.disk)
		}
		a.now = a.now.Add(100 * ms)
		a.observeEngine()
		a.partnerGrants(a.now)
		if a.do.Op != lease.OpPromote {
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
		a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
		a.at(testLease)
		a.observeEngine()
		a.witnessResponds()
		a.resetBase()
		silence(a, time.Minute, true)
		if a.do.Op != lease.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
}

// TestHandOver checks the primary's part of a switchover.
func TestHandOver(t *testing.T) {
	ask := func(s *lease.WitnessResponse) { s.Ask, s.AskEpoch = lease.OrderHandOver, s.Epoch }
	t.Run("the right lasts until the hand-over has ended", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		if a.do.Op != lease.OpHandOver {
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
		a.witnessResponds(withOrder(lease.OrderHandOver))
		a.at(testLease)
		a.step(lease.Tick{})
		if a.fences != 1 {
			t.Fatalf("fenced %d times", a.fences)
		}
		a.step(lease.Tick{})
		a.finishOp()
		if a.disk.Released != 1 || a.disk.ReleasedEverything {
			t.Errorf("on disk %+v", a.disk)
		}
	})
	t.Run("it fails: stopped without a handover", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		a.finishOp(withFailure)
		if a.do.Op != lease.OpStop {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp()
		if a.disk.Released != 1 || a.disk.ReleasedEverything {
			t.Errorf("on disk %+v", a.disk)
		}
	})
	t.Run("withdrawn before it has ended: shut, and opened by a new answer", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		a.at(100 * ms)
		a.witnessResponds(nextRevision)
		if a.fences != 1 || a.disk.Released != 0 {
			t.Fatalf("fenced %d times, on disk %+v", a.fences, a.disk)
		}
		a.at(200 * ms)
		a.observeEngine()
		a.witnessResponds()
		if a.do.Op != lease.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("withdrawn before anything was stopped: keeps serving", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		a.step(lease.HandOverProgress{ID: a.do.ID})
		a.at(100 * ms)
		a.witnessResponds(nextRevision)
		if a.fences != 0 || a.do.Op != lease.OpNone || a.disk.Released != 0 || !a.s.Status(a.now).Serving {
			t.Fatalf("fenced %d times, operations %v, %+v", a.fences, a.dos, a.s.Status(a.now))
		}
		a.witnessResponds(withOrder(lease.OrderHandOver), nextRevision)
		a.step(lease.HandOverProgress{ID: a.do.ID - 1}) // of the first, and late
		if a.do.Op != lease.OpHandOver {
			t.Fatalf("asked again, operations %v", a.dos)
		}
		a.witnessResponds(nextRevision)
		if a.fences != 1 {
			t.Errorf("fenced %d times", a.fences)
		}
	})
	t.Run("withdrawn when it was about to stop: shut", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		a.step(lease.HandOverProgress{ID: a.do.ID})
		a.step(lease.HandOverProgress{ID: a.do.ID, Over: true})
		if a.witnessResponds(nextRevision); a.fences != 1 {
			t.Errorf("fenced %d times", a.fences)
		}
	})
	t.Run("nothing is stopped for it without a mirror", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		if a.do.Op != lease.OpNone {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("nor for what was asked longer ago than a lease", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.witnessResponds(withOrder(lease.OrderHandOver))
		for at := 500 * ms; at <= testLease+500*ms; at += 500 * ms { // the witness is lost
			a.at(at)
			a.partnerGrants(a.now)
			a.observeEngine()
		}
		a.observeEngine(mirrorAttached)
		if a.do.Op != lease.OpNone {
			t.Fatalf("operations %v", a.dos)
		}
		a.witnessResponds(ask)
		if a.do.Op != lease.OpHandOver {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("nor for another epoch", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderHandOver), func(s *lease.WitnessResponse) { s.AskEpoch = 0 })
		if a.do.Op != lease.OpNone {
			t.Errorf("operations %v", a.dos)
		}
	})
}

// TestReleaseIsAskedByThePartner checks rule R14's other path.
func TestReleaseIsAskedByThePartner(t *testing.T) {
	for _, test := range []struct {
		name     string
		epoch    protocol.Epoch
		revision protocol.Revision
		want     bool
	}{
		{"from a later record", 1, 11, true},
		{"from the same record: it has not asked", 1, 10, false},
		{"from an older record: it was long ago", 1, 9, false},
		{"for another epoch", 2, 11, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := leasedPrimary(t)
			a.partnerRequests(func(s *lease.PartnerMessage) {
				s.AskLease, s.ReleaseAsked, s.Revision = false, test.epoch, test.revision
			})
			if got := a.do.Op == lease.OpHandOver; got != test.want {
				t.Errorf("operations %v", a.dos)
			}
		})
	}
	t.Run("the mirror relays the request", func(t *testing.T) {
		for ask, want := range map[lease.Order]protocol.Epoch{lease.OrderRelease: 1, lease.OrderWithhold: 1, lease.OrderHandOver: 0, lease.OrderUnmanage: 0} {
			a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
			a.step(lease.Tick{}) // first contact
			a.witnessResponds(withOrder(ask))
			if got := a.s.PartnerMessage().ReleaseAsked; got != want {
				t.Errorf("%v: passes on %d", ask, got)
			}
			if (want > 0) != hasAction[lease.SendPartner](a) {
				t.Errorf("%v: %v", ask, a.acts)
			}
		}
	})
}

// TestPartnerReleased checks that the release of one epoch does not carry over to a later epoch.
func TestPartnerReleased(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Released, s.ReleasedEverything = 1, true })
	if r := a.report(); r.PartnerReleased != 1 || !r.PartnerReleasedEverything {
		t.Fatalf("report %+v", r)
	}
	a.witnessResponds(newEpoch("b"))
	a.witnessResponds(newEpoch("a"))
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Released, s.ReleasedEverything = 3, false })
	if r := a.report(); r.PartnerReleased != 3 || r.PartnerReleasedEverything {
		t.Errorf("report %+v: the mirror of epoch 3 may lack commits", r)
	}
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Released, s.ReleasedEverything = 3, true })
	if r := a.report(); !r.PartnerReleasedEverything {
		t.Errorf("report %+v", r)
	}
}
