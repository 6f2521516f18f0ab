package hold_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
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
			if at < 2*time.Second && a.report().Request != hold.RequestNone {
				t.Fatalf("asks for %v after %v", a.report().Request, at)
			}
		}
		if r := a.report(); r.Request != hold.RequestExpose || r.RequestRevision != a.disk.Revision || r.RequestCause == "" {
			t.Fatalf("report %+v", r)
		}
		a.at(2100 * ms)
		a.observeEngine()
		if a.engine.Commits != hold.CommitsHeld || a.do.Op != hold.OpNone {
			t.Fatalf("commits released before the record is sole: %v", a.dos)
		}
		a.witnessResponds(withSoleRight, nextRevision)
		if a.do.Op != hold.OpReleaseCommits || !a.fence.Endless {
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
		if a.report().Request != hold.RequestNone {
			t.Errorf("asks for %v", a.report().Request)
		}
	})
	t.Run("mirror that is attached and confirms nothing is lost too", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine()
		for at := 200 * ms; at <= 2200*ms; at += 200 * ms {
			a.at(at)
			a.observeEngine(func(e *hold.Observation) { e.Position += 10 })
			a.witnessResponds()
		}
		if a.report().Request != hold.RequestExpose {
			t.Errorf("asks for %v", a.report().Request)
		}
	})
	t.Run("new primary exposes as soon as it is up, without a mirror timeout", func(t *testing.T) {
		a := startPromotion(t)
		if a.report().Request != hold.RequestNone {
			t.Fatal("asks before it is up: the old primary could not take over again")
		}
		a.finishOp()
		if r := a.report(); r.Request != hold.RequestExpose || a.engine.Commits != hold.CommitsHeld {
			t.Errorf("report %+v", r)
		}
	})
	t.Run("new primary whose mirror was in time: the mirror timeout applies", func(t *testing.T) {
		a := startPromotion(t)
		a.finishOp() // promote
		a.observeEngine(mirrorAttached)
		a.finishOp() // hold
		a.observeEngine()
		if r := a.report(); r.Request != hold.RequestNone {
			t.Fatalf("with its mirror, it reports %+v", r)
		}
		if a.observeEngine(mirrorDetached); a.report().Request != hold.RequestNone {
			t.Errorf("asks for %v at once", a.report().Request)
		}
	})
}

// startPromotion returns a former mirror whose promotion has begun.
func startPromotion(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "b", fileOf("b", 1, "a"), hold.Mark{})
	a.at(lease)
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
		if r.Request != hold.RequestArm || r.RequestRevision != a.disk.Revision {
			t.Fatalf("report %+v", r)
		}
		if a.fence.Endless || a.fence.Until == 0 {
			t.Errorf("fence %+v", a.fence)
		}
		for _, act := range a.acts {
			switch act.(type) {
			case hold.SendWitness:
				t.Error("reported before the fence was updated")
			case hold.Renew:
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
		a.at(lease)
		a.step(hold.Tick{})
		a.wantServing(false)
	})
	t.Run("an answer with a higher revision and a sole right is acted on", func(t *testing.T) {
		a := armablePrimary(t)
		a.at(100 * ms)
		a.witnessResponds(withSoleRight, nextRevision)
		if !a.fence.Endless && a.report().Request != hold.RequestArm { // it may ask again at once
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
		if a.report().Request != hold.RequestExpose || a.engine.Commits != hold.CommitsHeld || a.do.Op != hold.OpNone {
			t.Errorf("asks for %v, operations %v", a.report().Request, a.dos)
		}
	})
	for _, test := range []struct {
		name   string
		change func(a *agent)
	}{
		{"paused", func(a *agent) { a.witnessResponds(withPause, nextRevision) }},
		{"release asked", func(a *agent) { a.witnessResponds(withSoleRight, withOrder(hold.OrderHandOver)) }},
		{"lease nearly over", func(a *agent) { a.at(lease - guard - 400*ms) }},
		{"mirror detached", func(a *agent) { a.observeEngine(mirrorDetached) }},
		{"commits not seen to hold", func(a *agent) { a.observeEngine(func(e *hold.Observation) { e.Commits = hold.CommitsUnknown }) }},
		{"another run of the database", func(a *agent) { a.observeEngine(func(e *hold.Observation) { e.Run = "2" }) }},
		{"mirror confirms nothing", func(a *agent) {
			for at := 200 * ms; at <= 2600*ms; at += 200 * ms {
				a.at(at)
				a.witnessResponds(withSoleRight)
				a.observeEngine(func(e *hold.Observation) { e.Position += 10 })
			}
		}},
	} {
		t.Run("not asked when: "+test.name, func(t *testing.T) {
			a := armablePrimary(t)
			a.witnessResponds(withSoleRight, nextRevision) // answered; what follows would lead to the next request
			a.witnessResponds(withSoleRight, nextRevision)
			a.at(ms)
			test.change(a)
			a.witnessResponds(withSoleRight, nextRevision, func(s *hold.WitnessResponse) {
				if test.name == "paused" {
					s.Automatic = false
				}
				if test.name == "release asked" {
					s.Ask, s.AskEpoch = hold.OrderHandOver, 1
				}
				if test.name == "lease nearly over" {
					s.Lease = 0
				}
			})
			if r := a.report(); r.Request == hold.RequestArm {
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
		if a.do.Op != hold.OpHold {
			t.Fatalf("operations %v", a.dos)
		}
		// An observation that began before OpHold finished may precede asynchronous commits.
		early := a.engine
		early.Began, early.Commits, early.Position, early.MirrorFlushed = a.now.Add(-ms), hold.CommitsHeld, 100, 100
		do := a.do
		a.now = a.now.Add(50 * ms)
		late := a.engine
		late.Began, late.Commits, late.Position, late.MirrorFlushed = a.now, hold.CommitsHeld, 200, 100
		a.step(hold.EngineObserved{Engine: early})
		a.step(hold.EngineDone{Op: hold.OpHold, ID: do.ID, Engine: late})
		a.step(hold.EngineObserved{Engine: early})
		if a.report().Request == hold.RequestArm {
			t.Error("asks to arm with 100 of 200 confirmed")
		}
		late.Began, late.MirrorFlushed = a.now.Add(ms), 200
		a.now = a.now.Add(ms)
		a.witnessResponds(withSoleRight)
		a.step(hold.EngineObserved{Engine: late})
		if a.report().Request != hold.RequestArm {
			t.Error("does not ask to arm")
		}
	})
	t.Run("starting to release commits voids the proof", func(t *testing.T) {
		a := armablePrimary(t)
		a.witnessResponds(withSoleRight, nextRevision)
		a.witnessResponds(withSoleRight, withPause, nextRevision) // paused, so that nothing is asked while the mirror stalls
		for at := 200 * ms; at <= 2200*ms; at += 200 * ms {
			a.at(at)
			a.observeEngine(func(e *hold.Observation) { e.Position += 10 })
			a.witnessResponds(withPause)
		}
		if a.do.Op != hold.OpReleaseCommits {
			t.Fatalf("operations %v", a.dos)
		}
		// It is still on its way when the mirror confirms everything and the pair is resumed.
		a.observeEngine(mirrorAttached)
		a.at(2400 * ms)
		a.observeEngine(mirrorAttached)
		a.witnessResponds(withSoleRight, nextRevision)
		a.observeEngine(mirrorAttached)
		if a.report().Request == hold.RequestArm {
			t.Error("asks to arm while commits are being released")
		}
	})
	t.Run("a failed attempt to release commits voids it too", func(t *testing.T) {
		a := solePrimary(t)
		a.engine.Commits = hold.CommitsHeld
		a.at(100 * ms)
		a.observeEngine()
		if a.do.Op != hold.OpReleaseCommits {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp(withFailure)
		a.witnessResponds(withSoleRight)
		a.at(200 * ms)
		a.observeEngine(mirrorAttached)
		if a.report().Request == hold.RequestArm {
			t.Error("asks to arm")
		}
	})
}

// TestNewStartDoesNotBelieveSole covers an arm request that the previous start may have sent at the first
// revision received.
func TestNewStartDoesNotBelieveSole(t *testing.T) {
	for _, test := range []struct {
		name      string
		file      hold.File
		responses []func(*hold.WitnessResponse)
		want      bool
	}{
		{"first answer", fileOf("a", 1, "a"), nil, false},
		{"the same again", fileOf("a", 1, "a"), []func(*hold.WitnessResponse){func(*hold.WitnessResponse) {}}, false},
		{"a higher revision", fileOf("a", 1, "a"), []func(*hold.WitnessResponse){nextRevision}, true},
		{"the file's revision, after an older first answer", fileOf("a", 1, "a"),
			[]func(*hold.WitnessResponse){func(s *hold.WitnessResponse) { s.Revision = 10 }}, false},
		{"a pair that was forming in its file", fileOf("a", 0, "a"), nil, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := startAgent(t, "a", test.file, hold.Mark{})
			a.at(lease)
			a.observeEngine()
			a.witnessResponds(withSoleRight, noLease, func(s *hold.WitnessResponse) {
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
			if !test.want && a.report().Request != hold.RequestExpose && test.name != "the file's revision, after an older "+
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
		a.witnessResponds(withOrder(hold.OrderUnmanage))
		if a.report().Request != hold.RequestExpose || a.report().Unmanaged {
			t.Fatalf("report %+v", a.report())
		}
		keep := func(s *hold.WitnessResponse) { s.Ask, s.AskEpoch = hold.OrderUnmanage, 1 }
		a.witnessResponds(withSoleRight, nextRevision, keep)
		if a.do.Op != hold.OpReleaseCommits {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp()
		if a.do.Op != hold.OpLetGo || a.report().Unmanaged {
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
		a.step(hold.EngineExited{Reason: "test"})
		a.engine.Running, a.engine.Role = false, hold.RoleNone
		a.at(100 * ms)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		if a.do.Op != hold.OpPromote {
			t.Fatalf("operations %v", a.dos)
		}
		a.witnessResponds(withSoleRight, withOrder(hold.OrderUnmanage))
		if a.report().Unmanaged {
			t.Fatal("stopped managing a database that will come up holding commits")
		}
		a.finishOp(withFailure)
		a.step(hold.Tick{})
		if !a.report().Unmanaged {
			t.Error("a database that does not come up is still managed")
		}
	})
}
