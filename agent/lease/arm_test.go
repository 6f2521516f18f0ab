package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// TestExposeBeforeArmAfter checks rule R8 from the primary's side.
func TestExposeBeforeArmAfter(t *testing.T) {
	t.Run("commits are held until the record is sole", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		for at := 200 * ms; at <= 2*time.Second; at += 200 * ms {
			a.at(at)
			a.observeEngine()
			a.witnessResponds()
			if at < 2*time.Second && a.report().Request != protocol.RequestNone {
				t.Fatalf("asks for %v after %v", a.report().Request, at)
			}
		}
		if r := a.report(); r.Request != protocol.RequestExpose || r.RequestRevision != a.disk.Revision || r.RequestCause == "" {
			t.Fatalf("report %+v", r)
		}
		a.at(2100 * ms)
		a.observeEngine()
		if a.engine.Commits != lease.CommitsHeld || a.do.Op != lease.OpNone {
			t.Fatalf("commits released before the record is sole: %v", a.dos)
		}
		a.witnessResponds(withSoleRight, nextRevision)
		if a.do.Op != lease.OpReleaseCommits || !a.fence.Endless {
			t.Errorf("operations %v, fence %+v", a.dos, a.fence)
		}
	})
	t.Run("mirror comes back in time: nothing is asked", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.at(1800 * ms)
		a.witnessResponds()
		a.observeEngine(mirrorAttached)
		a.at(2 * time.Second)
		a.observeEngine()
		a.at(2200 * ms)
		a.observeEngine()
		if a.report().Request != protocol.RequestNone {
			t.Errorf("asks for %v", a.report().Request)
		}
	})
	t.Run("mirror that is attached and confirms nothing is lost too", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine()
		for at := 200 * ms; at <= 2200*ms; at += 200 * ms {
			a.at(at)
			a.observeEngine(func(e *lease.Observation) { e.Position += 10 })
			a.witnessResponds()
		}
		if a.report().Request != protocol.RequestExpose {
			t.Errorf("asks for %v", a.report().Request)
		}
	})
	t.Run("new primary exposes as soon as it is up, without a mirror timeout", func(t *testing.T) {
		a := startPromotion(t)
		if a.report().Request != protocol.RequestNone {
			t.Fatal("asks before it is up: the old primary could not take over again")
		}
		a.finishOp()
		if r := a.report(); r.Request != protocol.RequestExpose || a.engine.Commits != lease.CommitsHeld {
			t.Errorf("report %+v", r)
		}
	})
	t.Run("new primary whose mirror was in time: the mirror timeout applies", func(t *testing.T) {
		a := startPromotion(t)
		a.finishOp() // promote
		a.observeEngine(mirrorAttached)
		a.finishOp() // hold
		a.observeEngine()
		if r := a.report(); r.Request != protocol.RequestNone {
			t.Fatalf("with its mirror, it reports %+v", r)
		}
		if a.observeEngine(mirrorDetached); a.report().Request != protocol.RequestNone {
			t.Errorf("asks for %v at once", a.report().Request)
		}
	})
}

// startPromotion returns a former mirror whose promotion has begun.
func startPromotion(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.at(testLease)
	a.observeEngine()
	a.witnessResponds(newEpoch("b"))
	a.witnessResponds()
	return a
}

// TestArm checks what a primary must prove before it asks to arm, in which order, and how it behaves afterwards.
func TestArm(t *testing.T) {
	t.Run("from the instant it asks it is leased, the fence included", func(t *testing.T) {
		a := armablePrimary(t)
		r := a.report()
		if r.Request != protocol.RequestArm || r.RequestRevision != a.disk.Revision {
			t.Fatalf("report %+v", r)
		}
		if a.fence.Endless || a.fence.Until == 0 {
			t.Errorf("fence %+v", a.fence)
		}
		for _, act := range a.acts {
			switch act.(type) {
			case lease.SendWitness:
				t.Error("reported before the fence was updated")
			case lease.Renew:
				return
			}
		}
	})
	t.Run("late answers with a sole right are ignored", func(t *testing.T) {
		a := armablePrimary(t)
		a.at(100 * ms)
		a.witnessResponds(withSoleRight, noLease)
		if a.fence.Endless {
			t.Error("an answer at the revision that the arm named was acted on")
		}
		a.at(testLease)
		a.step(lease.Tick{})
		a.wantServing(false)
	})
	t.Run("an answer with a higher revision and a sole right is acted on", func(t *testing.T) {
		a := armablePrimary(t)
		a.at(100 * ms)
		a.witnessResponds(withSoleRight, nextRevision)
		if !a.fence.Endless && a.report().Request != protocol.RequestArm { // it may ask again at once
			t.Errorf("fence %+v, asks for %v", a.fence, a.report().Request)
		}
	})
	t.Run("mirror lost before the answer: exposes again, and keeps holding commits", func(t *testing.T) {
		a := armablePrimary(t)
		for at := 200 * ms; at <= 2400*ms; at += 200 * ms {
			a.at(at)
			a.observeEngine(mirrorDetached)
			a.witnessResponds(withSoleRight)
		}
		if a.report().Request != protocol.RequestExpose || a.engine.Commits != lease.CommitsHeld || a.do.Op != lease.OpNone {
			t.Errorf("asks for %v, operations %v", a.report().Request, a.dos)
		}
	})
	for _, test := range []struct {
		name   string
		change func(a *agent)
	}{
		{"paused", func(a *agent) { a.witnessResponds(withPause, nextRevision) }},
		{"release asked", func(a *agent) { a.witnessResponds(withSoleRight, withOrder(lease.OrderHandOver)) }},
		{"lease nearly over", func(a *agent) { a.at(testLease - guard - 400*ms) }},
		{"mirror detached", func(a *agent) { a.observeEngine(mirrorDetached) }},
		{"commits not seen to hold", func(a *agent) { a.observeEngine(func(e *lease.Observation) { e.Commits = lease.CommitsUnknown }) }},
		{"another run of the database", func(a *agent) { a.observeEngine(func(e *lease.Observation) { e.Run = "2" }) }},
		{"mirror confirms nothing", func(a *agent) {
			for at := 200 * ms; at <= 2600*ms; at += 200 * ms {
				a.at(at)
				a.witnessResponds(withSoleRight)
				a.observeEngine(func(e *lease.Observation) { e.Position += 10 })
			}
		}},
	} {
		t.Run("not asked when: "+test.name, func(t *testing.T) {
			a := armablePrimary(t)
			a.witnessResponds(withSoleRight, nextRevision) // answered; what follows would lead to the next request
			a.witnessResponds(withSoleRight, nextRevision)
			a.at(ms)
			test.change(a)
			a.witnessResponds(withSoleRight, nextRevision, func(s *lease.WitnessResponse) {
				if test.name == "paused" {
					s.Automatic = false
				}
				if test.name == "release asked" {
					s.Ask, s.AskEpoch = lease.OrderHandOver, 1
				}
				if test.name == "lease nearly over" {
					s.Lease = 0
				}
			})
			if r := a.report(); r.Request == protocol.RequestArm {
				t.Errorf("asks to arm: %+v", r)
			}
		})
	}
	t.Run("a position read before holding was proved is no baseline", func(t *testing.T) {
		a := solePrimary(t)
		a.at(2500 * ms)
		a.witnessResponds(withSoleRight)
		for range 3 {
			a.now = a.now.Add(200 * ms)
			a.observeEngine(mirrorAttached)
		}
		if a.do.Op != lease.OpHold {
			t.Fatalf("operations %v", a.dos)
		}
		// An observation that began before OpHold finished may precede asynchronous commits.
		early := a.engine
		early.Began, early.Commits, early.Position, early.MirrorFlushed = a.now.Add(-ms), lease.CommitsHeld, 100, 100
		do := a.do
		a.now = a.now.Add(50 * ms)
		late := a.engine
		late.Began, late.Commits, late.Position, late.MirrorFlushed = a.now, lease.CommitsHeld, 200, 100
		a.step(lease.EngineObserved{Engine: early})
		a.step(lease.EngineDone{Op: lease.OpHold, ID: do.ID, Engine: late})
		a.step(lease.EngineObserved{Engine: early})
		if a.report().Request == protocol.RequestArm {
			t.Error("asks to arm with 100 of 200 confirmed")
		}
		late.Began, late.MirrorFlushed = a.now.Add(ms), 200
		a.now = a.now.Add(ms)
		a.witnessResponds(withSoleRight)
		a.step(lease.EngineObserved{Engine: late})
		if a.report().Request != protocol.RequestArm {
			t.Error("does not ask to arm")
		}
	})
	t.Run("starting to release commits voids the proof", func(t *testing.T) {
		a := armablePrimary(t)
		a.witnessResponds(withSoleRight, nextRevision)
		a.witnessResponds(withSoleRight, withPause, nextRevision) // paused, so that nothing is asked while the mirror stalls
		for at := 200 * ms; at <= 2200*ms; at += 200 * ms {
			a.at(at)
			a.observeEngine(func(e *lease.Observation) { e.Position += 10 })
			a.witnessResponds(withPause)
		}
		if a.do.Op != lease.OpReleaseCommits {
			t.Fatalf("operations %v", a.dos)
		}
		// It is still on its way when the mirror confirms everything and the pair is resumed.
		a.observeEngine(mirrorAttached)
		a.at(2400 * ms)
		a.observeEngine(mirrorAttached)
		a.witnessResponds(withSoleRight, nextRevision)
		a.observeEngine(mirrorAttached)
		if a.report().Request == protocol.RequestArm {
			t.Error("asks to arm while commits are being released")
		}
	})
	t.Run("a failed attempt to release commits voids it too", func(t *testing.T) {
		a := solePrimary(t)
		a.engine.Commits = lease.CommitsHeld
		a.at(100 * ms)
		a.observeEngine()
		if a.do.Op != lease.OpReleaseCommits {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp(withFailure)
		a.witnessResponds(withSoleRight)
		a.at(200 * ms)
		a.observeEngine(mirrorAttached)
		if a.report().Request == protocol.RequestArm {
			t.Error("asks to arm")
		}
	})
}

// TestNewStartDoesNotBelieveSole covers an arm request that the previous start may have sent at the first
// revision received.
func TestNewStartDoesNotBelieveSole(t *testing.T) {
	for _, test := range []struct {
		name      string
		file      lease.File
		responses []func(*lease.WitnessResponse)
		want      bool
	}{
		{"first answer", fileOf("a", 1, "a"), nil, false},
		{"the same again", fileOf("a", 1, "a"), []func(*lease.WitnessResponse){func(*lease.WitnessResponse) {}}, false},
		{"a higher revision", fileOf("a", 1, "a"), []func(*lease.WitnessResponse){nextRevision}, true},
		{"the file's revision, after an older first answer", fileOf("a", 1, "a"),
			[]func(*lease.WitnessResponse){func(s *lease.WitnessResponse) { s.Revision = 10 }}, false},
		{"a pair that was forming in its file", fileOf("a", 0, "a"), nil, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := startAgent(t, "a", test.file, lease.Mark{})
			a.at(testLease)
			a.observeEngine()
			a.witnessResponds(withSoleRight, noLease, func(s *lease.WitnessResponse) {
				if test.responses != nil && test.name[:3] == "the" && test.name != "the same again" {
					s.Revision = 9
				}
			})
			for _, change := range test.responses {
				a.witnessResponds(withSoleRight, noLease, change)
			}
			if _, _, ok := a.s.ServeUntil(a.now); ok != test.want {
				t.Errorf("serves alone: %t, want %t", ok, test.want)
			}
			if !test.want && a.report().Request != protocol.RequestExpose && test.name != "the file's revision, after an older "+
				"first answer" {
				t.Errorf("asks for %v", a.report().Request)
			}
		})
	}
}

// TestUnmanage checks the primary's part of a removal: it becomes sole, then unmanaged, and never leaves commits
// waiting.
func TestUnmanage(t *testing.T) {
	t.Run("leased: exposes, releases commits, stops managing", func(t *testing.T) {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderUnmanage))
		if a.report().Request != protocol.RequestExpose || a.report().Unmanaged {
			t.Fatalf("report %+v", a.report())
		}
		keep := func(s *lease.WitnessResponse) { s.Ask, s.AskEpoch = lease.OrderUnmanage, 1 }
		a.witnessResponds(withSoleRight, nextRevision, keep)
		if a.do.Op != lease.OpReleaseCommits {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp()
		if a.do.Op != lease.OpLetGo || a.report().Unmanaged {
			t.Fatalf("operations %v, report %+v", a.dos, a.report())
		}
		a.finishOp()
		if r := a.report(); !r.Unmanaged || r.AskLease || !a.fence.Endless {
			t.Errorf("report %+v, fence %+v", r, a.fence)
		}
		a.witnessResponds(withSoleRight, nextRevision) // the removal was given up
		if a.report().Unmanaged {
			t.Error("still unmanaged")
		}
	})
	t.Run("database is just being started: that is waited for", func(t *testing.T) {
		a := solePrimary(t)
		a.step(lease.EngineExited{Reason: "test"})
		a.engine.Running, a.engine.Role = false, lease.RoleNone
		a.at(100 * ms)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		if a.do.Op != lease.OpPromote {
			t.Fatalf("operations %v", a.dos)
		}
		a.witnessResponds(withSoleRight, withOrder(lease.OrderUnmanage))
		if a.report().Unmanaged {
			t.Fatal("stopped managing a database that will come up holding commits")
		}
		a.finishOp(withFailure)
		a.step(lease.Tick{})
		if !a.report().Unmanaged {
			t.Error("a database that does not come up is still managed")
		}
	})
}
