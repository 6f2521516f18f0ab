package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// loginRefused marks a running database as rejecting its agent's login.
func loginRefused(e *lease.Observation) {
	e.Refused, e.Commits, e.Position = "password authentication failed: fix pg_hba.conf", lease.CommitsUnknown, 0
	e.MirrorAttached, e.MirrorFlushed, e.Following, e.Promotable = false, 0, false, false
}

func loginAccepted(e *lease.Observation) { e.Refused, e.Position = "", 200 }

func partnerReplicates(s *lease.PartnerMessage) {
	s.Engine.Role, s.Engine.Following, s.Engine.Promotable, s.AskLease = lease.RoleMirror, true, true, false
}

// runFor delivers observations, responses and partner messages for d.
func (a *agent) runFor(d time.Duration, partner func(*lease.PartnerMessage), changes ...func(*lease.WitnessResponse)) {
	a.t.Helper()
	for end := a.now.Add(d); a.now < end; {
		a.now = a.now.Add(200 * ms)
		a.witnessResponds(changes...)
		if partner != nil {
			a.partnerRequests(partner)
		}
		a.observeEngine()
	}
}

// TestRefusedKeepsTheRight: a rejected login proves that the database is alive. The right stays leased while the
// mirror replicates. If the mirror is lost, the pair is exposed as usual, and commits are released once, without
// a login.
func TestRefusedKeepsTheRight(t *testing.T) {
	a := leasedPrimary(t)
	a.partnerRequests(partnerReplicates)
	a.observeEngine(loginRefused)
	before := len(a.dos)
	a.runFor(time.Minute, partnerReplicates)
	a.wantServing(true)
	if len(a.dos) != before || a.fences != 0 || a.report().Request != protocol.RequestNone {
		t.Fatalf("operations %v, fenced %d times, asks %v", a.dos[before:], a.fences, a.report().Request)
	}
	a.runFor(3*time.Second, nil)
	if a.report().Request != protocol.RequestExpose {
		t.Fatalf("the mirror is lost, and it asks %v", a.report().Request)
	}
	exposed := func(s *lease.WitnessResponse) { s.Right, s.Revision = lease.RightSole, 11 }
	a.witnessResponds(exposed)
	if a.do.Op != lease.OpReleaseCommits {
		t.Fatalf("operations %v", a.dos[before:])
	}
	a.finishOp()
	a.observeEngine(loginRefused)
	a.runFor(time.Minute, nil, exposed)
	if len(a.dos) != before+1 || a.disk.Released != 0 {
		t.Errorf("operations %v; released %d", a.dos[before:], a.disk.Released)
	}
	a.observeEngine(loginAccepted, mirrorAttached)
	a.runFor(time.Second, partnerReplicates, exposed)
	if a.report().Complaint != "" {
		t.Errorf("fixed, but reports: %s", a.report().Complaint)
	}
}

// TestRefusedAfterARestart: the agent of a primary that serves is started again, and cannot log in any more.
func TestRefusedAfterARestart(t *testing.T) {
	now := lease.Instant(time.Hour)
	for name, c := range map[string]struct {
		mark  lease.Mark
		right lease.Right
	}{
		"leased": {lease.Mark{Epoch: 1, Until: now.Add(2 * time.Second)}, lease.RightLeased},
		"sole":   {lease.Mark{Epoch: 1, Endless: true}, lease.RightSole},
	} {
		t.Run(name, func(t *testing.T) {
			a := startAgent(t, "a", fileOf("a", 1, "a"), c.mark)
			a.observeEngine(loginRefused, func(e *lease.Observation) { e.Role = lease.RolePrimary })
			a.now = a.now.Add(100 * ms)
			a.runFor(time.Minute, partnerReplicates, func(s *lease.WitnessResponse) {
				if s.Right = c.right; c.right == lease.RightSole {
					s.Revision = 11 // exposed, as it has asked
				}
			})
			a.wantServing(true)
			if len(a.dos) != 0 || a.fences != 0 {
				t.Errorf("operations %v, fenced %d times", a.dos, a.fences)
			}
		})
	}
}

// TestRefusedStandbyOfExposedPair: the new primary is promoted without a login only if its engine can do that.
func TestRefusedStandbyOfExposedPair(t *testing.T) {
	for promotable, want := range map[bool]lease.Op{true: lease.OpPromote, false: lease.OpNone} {
		a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
		a.at(testLease)
		a.observeEngine(loginRefused, func(e *lease.Observation) { e.Promotable = promotable })
		a.witnessResponds(withSoleRight)
		a.witnessResponds(withSoleRight, nextRevision)
		if a.do.Op != want {
			t.Errorf("promotable %v: operations %v", promotable, a.dos)
		}
	}
}

// TestRefusedDies: a server that rejects logins and is then killed is failed over like any other.
func TestRefusedDies(t *testing.T) {
	a := leasedPrimary(t)
	a.partnerRequests(partnerReplicates)
	a.observeEngine(loginRefused)
	a.step(lease.EngineExited{Run: "1", Reason: "killed"})
	if a.do.Op != lease.OpStop {
		t.Errorf("operations %v", a.dos)
	}
}

// TestObservationBeforeExitNotification checks that the first observation of a missing database waits for EngineExited.
func TestObservationBeforeExitNotification(t *testing.T) {
	gone := func(e *lease.Observation) { e.Running, e.Role, e.MirrorAttached = false, lease.RoleNone, false }
	a := leasedPrimary(t)
	a.now = a.now.Add(100 * ms)
	if a.observeEngine(gone); a.do.Op != lease.OpNone {
		t.Fatalf("operations %v before the exit notification", a.dos)
	}
	a.step(lease.EngineExited{Run: "1", Reason: "killed"})
	if a.do.Op != lease.OpStop {
		t.Errorf("operations %v, want the epoch released", a.dos)
	}
	a = leasedPrimary(t)
	for range 2 {
		a.now = a.now.Add(200 * ms)
		a.observeEngine(gone)
	}
	if a.do.Op != lease.OpPromote {
		t.Errorf("no exit notification: operations %v", a.dos)
	}
	a.step(lease.EngineExited{Run: "1", Reason: "killed"})
	if a.do.Op != lease.OpStop {
		t.Errorf("late exit notification: operations %v", a.dos)
	}
}

// TestSilenceOfAPromotion checks that health checks that failed during a promotion do not count afterwards.
func TestSilenceOfAPromotion(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.at(testLease)
	a.observeEngine()
	a.witnessResponds()
	if a.do.Op != lease.OpPromote {
		t.Fatalf("operations %v", a.dos)
	}
	a.hangFor(5 * testLease)
	a.step(lease.Fenced{Why: "a lease was missed"})
	a.now = a.now.Add(100 * ms)
	a.witnessResponds()
	a.step(lease.ObservationFailed{})
	a.witnessResponds()
	if a.disk.Released != 0 || a.do.Op == lease.OpStop {
		t.Errorf("the epoch is released: operations %v", a.dos)
	}
	a.now = a.now.Add(time.Minute) // the agent had no time for a health check
	a.witnessResponds()
	a.step(lease.Tick{})
	if a.do.Op == lease.OpStop {
		t.Error("time without health checks was taken for silence")
	}
}

// TestNoReleaseToFrozenPartner: while the partner's host is frozen, a database is restarted in place.
func TestNoReleaseToFrozenPartner(t *testing.T) {
	a := leasedPrimary(t)
	a.partnerRequests(partnerReplicates)
	a.now = a.now.Add(testLease + 100*ms)
	a.witnessResponds()
	a.observeEngine(mirrorAttached)
	a.step(lease.EngineExited{Run: "1", Reason: "killed"})
	a.observeEngine(func(e *lease.Observation) { e.Running, e.Role, e.MirrorAttached = false, lease.RoleNone, false })
	a.now = a.now.Add(100 * ms)
	a.witnessResponds()
	for try := range 5 {
		if a.do.Op != lease.OpPromote {
			t.Fatalf("try %d: operations %v", try, a.dos)
		}
		a.finishOp(withFailure)
		a.now = a.now.Add(2100 * ms)
		a.witnessResponds()
	}
	if a.do.Op != lease.OpStop {
		t.Errorf("operations %v: the witness may know better than this host whether the partner can", a.dos)
	}
}

// TestLeftStopped checks that a paused pair does not start a manually stopped database.
func TestLeftStopped(t *testing.T) {
	off := func(e *lease.Observation) { e.Running, e.Role, e.Following = false, lease.RoleNone, false }
	paused := func(t *testing.T, stopped bool) *agent {
		a := solePrimary(t)
		a.witnessResponds(withPause)
		a.step(lease.EngineExited{Run: a.engine.Run, Reason: "ended", Stopped: stopped})
		a.observeEngine(off)
		a.do = lease.Do{}
		a.runFor(time.Minute, nil, withPause)
		return a
	}
	t.Run("until the pair is resumed", func(t *testing.T) {
		a := paused(t, true)
		if a.do.Op != lease.OpNone || !strings.Contains(a.report().Complaint, "paused") || !a.s.LeftStopped() {
			t.Fatalf("operations %v, reports %q", a.dos, a.report().Complaint)
		}
		a.witnessResponds(withSoleRight)
		if a.do.Op != lease.OpPromote || a.report().Complaint != "" {
			t.Errorf("operations %v, reports %q", a.dos, a.report().Complaint)
		}
	})
	t.Run("until the operator starts it", func(t *testing.T) {
		a := paused(t, true)
		a.now = a.now.Add(200 * ms)
		a.observeEngine(func(e *lease.Observation) { e.Running, e.Role, e.Run = true, lease.RoleMirror, "2" })
		if a.do.Op != lease.OpPromote || a.s.LeftStopped() {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("but not one that crashed", func(t *testing.T) {
		if a := paused(t, false); a.do.Op != lease.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("also when its mirror is replaced", func(t *testing.T) {
		a := paused(t, true)
		a.witnessResponds(withPause, newEpoch("a"))
		if a.runFor(time.Minute, nil, withPause); a.do.Op != lease.OpNone || a.disk.Epoch != 2 {
			t.Errorf("operations %v in epoch %d", a.dos, a.disk.Epoch)
		}
	})
	t.Run("and stops managing it when the pair is removed", func(t *testing.T) {
		a := paused(t, true)
		a.witnessResponds(withPause, withOrder(lease.OrderUnmanage))
		if a.do.Op != lease.OpLetGo {
			t.Fatalf("operations %v", a.dos)
		}
		if a.finishOp(); !a.report().Unmanaged {
			t.Error("it is not reported as unmanaged")
		}
		if a.runFor(time.Minute, nil, withPause, withOrder(lease.OrderUnmanage)); a.do.Op != lease.OpNone {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("also by the next start of the agent", func(t *testing.T) {
		a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
		a.s = a.s.Stopped()
		a.at(testLease)
		a.observeEngine(off)
		a.runFor(time.Minute, nil, withPause, nextRevision)
		if a.do.Op != lease.OpNone {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("a mirror too", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		a.finishOp()
		a.witnessResponds(withPause)
		a.step(lease.EngineExited{Run: "1", Reason: "ended", Stopped: true})
		a.observeEngine(off)
		if a.runFor(time.Minute, nil, withPause); a.do.Op != lease.OpNone {
			t.Errorf("operations %v", a.dos)
		}
		if a.witnessResponds(); a.do.Op != lease.OpFollow {
			t.Errorf("resumed: operations %v", a.dos)
		}
	})
}

// TestRestartInPlace: a primary without a mirror restarts once at an operator's request, and keeps its epoch.
func TestRestartInPlace(t *testing.T) {
	a := solePrimary(t)
	restart := func(s *lease.WitnessResponse) { s.Right, s.Restart = lease.RightSole, "1" }
	if a.witnessResponds(restart); a.do.Op != lease.OpStop {
		t.Fatalf("operations %v", a.dos)
	}
	if a.finishOp(); a.do.Op != lease.OpPromote {
		t.Fatalf("operations %v", a.dos)
	}
	a.engine.Run = "2"
	a.finishOp()
	a.finishOp() // release commits
	before := len(a.dos)
	a.runFor(time.Minute, nil, restart)
	a.wantServing(true)
	if len(a.dos) != before || a.disk.Released != 0 {
		t.Errorf("operations %v; released %d", a.dos[before:], a.disk.Released)
	}
}

// TestStopIsSeenComing covers a server that stops answering while it shuts down. An armed pair still fails over,
// and a paused pair cancels the operation that the silence triggered.
func TestStopIsSeenComing(t *testing.T) {
	leaving := func(e *lease.Observation) { e.Role, e.MirrorAttached = lease.RoleNone, false }
	a := leasedPrimary(t)
	a.observeEngine(leaving)
	a.step(lease.EngineExited{Run: "1", Reason: "ended", Stopped: true})
	if a.do.Op != lease.OpStop {
		t.Errorf("armed: operations %v, want the epoch released", a.dos)
	}
	a = solePrimary(t)
	a.witnessResponds(withPause)
	a.observeEngine(leaving)
	a.step(lease.EngineExited{Run: a.engine.Run, Reason: "ended", Stopped: true})
	if a.do.Op != lease.OpNone {
		t.Errorf("paused: operations %v", a.dos)
	}
}

// TestRestartOfAMirror: only the run that the record names is stopped, and the mirror then resumes replication.
func TestRestartOfAMirror(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.observeEngine()
	a.finishOp()
	restart := func(s *lease.WitnessResponse) { s.Restart = "1" }
	if a.witnessResponds(restart); a.do.Op != lease.OpStop {
		t.Fatalf("operations %v", a.dos)
	}
	if a.finishOp(); a.do.Op != lease.OpFollow {
		t.Fatalf("operations %v", a.dos)
	}
	a.engine.Run = "2"
	a.finishOp()
	if a.runFor(time.Minute, nil, restart); a.do.Op != lease.OpNone {
		t.Errorf("operations %v", a.dos)
	}
}

// TestRestartEndsWithTheEpoch checks that a mirror that learns of its promotion from the partner does not restart
// its database.
func TestRestartEndsWithTheEpoch(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.observeEngine()
	a.finishOp()
	a.witnessResponds(func(s *lease.WitnessResponse) { s.Restart = "1" })
	if a.do.Op != lease.OpStop {
		t.Fatalf("operations %v", a.dos)
	}
	a.finishOp(withFailure)
	a.partnerRequests(laterEpoch)
	a.now = a.now.Add(testLease)
	a.partnerGrants(a.now)
	if a.do.Op != lease.OpPromote {
		t.Errorf("operations %v", a.dos)
	}
}
