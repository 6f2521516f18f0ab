package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// hungRestartTimeout is how long a sole primary or a mirror may be unresponsive.
const hungRestartTimeout = 5 * testLease

// hangFor fails one health check per second for d, while the witness responds.
func (a *agent) hangFor(d time.Duration, changes ...func(*lease.WitnessResponse)) {
	a.t.Helper()
	for end := a.now.Add(d); a.now < end; {
		a.now = a.now.Add(time.Second)
		a.witnessResponds(changes...)
		if a.s.Self == "b" {
			a.partnerRequests(fromPrimary)
		}
		a.step(lease.ObservationFailed{})
	}
}

func fromPrimary(s *lease.PartnerMessage) { s.Engine.Role = lease.RolePrimary }

func stalledFor(d time.Duration) func(*lease.Observation) {
	return func(e *lease.Observation) { e.Stalled = d }
}

// TestStalledLeased: a leased primary that passes health checks but completes no commit releases its epoch after
// three leases, and not before.
func TestStalledLeased(t *testing.T) {
	a := leasedPrimary(t)
	for d := 200 * ms; d <= 3*testLease; d += 200 * ms {
		a.at(d)
		a.witnessResponds()
		a.observeEngine(mirrorAttached, stalledFor(d))
	}
	if a.do.Op != lease.OpNone {
		t.Fatalf("operations %v while it may only be slow", a.dos)
	}
	a.at(3*testLease + 200*ms)
	a.observeEngine(mirrorAttached, stalledFor(3*testLease+200*ms))
	if a.do.Op != lease.OpStop {
		t.Fatalf("operations %v", a.dos)
	}
}

// TestShortStallBeforeSilence checks that a short disk pause is not added to a failed health check. The sum would
// exceed three short leases.
func TestShortStallBeforeSilence(t *testing.T) {
	fast := func(s *lease.WitnessResponse) {
		s.Timing.Lease, s.Longest, s.Lease = time.Second, time.Second, time.Second
	}
	a := leasedPrimary(t)
	a.witnessResponds(fast, nextRevision)
	for _, d := range []time.Duration{time.Second, 2 * time.Second, 2900 * ms} {
		a.at(d)
		a.witnessResponds(fast)
		a.observeEngine(mirrorAttached, stalledFor(d))
	}
	before := len(a.dos)
	a.hangFor(2*time.Second, fast)
	a.observeEngine(mirrorAttached, stalledFor(0))
	if len(a.dos) != before || a.disk.Released != 0 {
		t.Errorf("operations %v", a.dos[before:])
	}
}

// TestSlowIsLeftAlone checks that one timely answer resets the count, with either right.
func TestSlowIsLeftAlone(t *testing.T) {
	mirror := func(t *testing.T) *agent {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		a.finishOp()
		return a
	}
	for name, make := range map[string]func(t *testing.T) *agent{
		"leased": leasedPrimary, "sole": solePrimary, "mirror": mirror,
	} {
		t.Run(name, func(t *testing.T) {
			a := make(t)
			msg := func(s *lease.WitnessResponse) { s.Right = a.s.Status(a.now).Right }
			a.witnessResponds(msg)
			before, fences := len(a.dos), a.fences
			for range 20 {
				a.hangFor(2*testLease, msg)
				a.observeEngine(stalledFor(0))
				a.now = a.now.Add(200 * ms)
				a.observeEngine(stalledFor(2 * testLease))
				a.observeEngine(stalledFor(0))
			}
			if len(a.dos) != before || a.fences != fences {
				t.Errorf("operations %v, fenced %d times", a.dos[before:], a.fences-fences)
			}
		})
	}
}

// TestHungSole checks that a hung sole primary is restarted in place, with backoff, and later than a leased
// primary would release.
func TestHungSole(t *testing.T) {
	a := solePrimary(t)
	for round := range 3 {
		fences := a.fences
		a.observeEngine()
		a.hangFor(hungRestartTimeout<<round-time.Second, withSoleRight)
		if a.fences != fences {
			t.Fatalf("round %d: killed after less than %v", round, hungRestartTimeout<<round)
		}
		a.hangFor(2*time.Second, withSoleRight)
		if a.fences != fences+1 || a.disk.Released != 0 {
			t.Fatalf("round %d: not killed after %v; on disk %+v", round, hungRestartTimeout<<round, a.disk)
		}
		a.now = a.now.Add(100 * ms)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		if a.do.Op != lease.OpPromote {
			t.Fatalf("round %d: operations %v", round, a.dos)
		}
		a.engine.Run += "+"
		a.finishOp()
		a.finishOp() // release commits
		a.wantServing(true)
	}
	t.Run("stalled commits count like failed health checks", func(t *testing.T) {
		a := solePrimary(t)
		a.witnessResponds(withSoleRight)
		a.observeEngine(stalledFor(hungRestartTimeout - time.Second))
		if a.fences != 0 {
			t.Fatal("killed too early")
		}
		a.witnessResponds(withSoleRight)
		a.observeEngine(stalledFor(hungRestartTimeout))
		if a.fences != 1 {
			t.Error("not killed")
		}
	})
	t.Run("after ten good minutes it counts from zero", func(t *testing.T) {
		for range 2 {
			a.now = a.now.Add(11 * time.Minute)
			a.witnessResponds(withSoleRight)
			a.observeEngine()
		}
		fences := a.fences
		a.hangFor(hungRestartTimeout+time.Second, withSoleRight)
		if a.fences != fences+1 {
			t.Error("the backoff from three restarts was not reset")
		}
	})
}

// TestNotRestarted: a database is not killed if it could not be reopened, or if it was not being checked.
func TestNotRestarted(t *testing.T) {
	t.Run("without a witness", func(t *testing.T) {
		a := solePrimary(t)
		for range 30 {
			a.now = a.now.Add(time.Second)
			a.step(lease.ObservationFailed{})
		}
		if a.fences != 0 {
			t.Error("killed, although only the witness could let it reopen")
		}
	})
	t.Run("after the host was frozen", func(t *testing.T) {
		a := solePrimary(t)
		a.observeEngine()
		a.now = a.now.Add(time.Hour)
		a.step(lease.ObservationFailed{})
		a.witnessResponds(withSoleRight)
		a.step(lease.Tick{})
		if a.fences != 0 {
			t.Error("an hour without health checks was taken for silence")
		}
	})
	t.Run("while it is promoted", func(t *testing.T) {
		a := solePrimary(t)
		a.step(lease.EngineExited{Reason: "test"})
		a.engine.Running, a.engine.Role = false, lease.RoleNone
		a.now = a.now.Add(100 * ms)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		if a.do.Op != lease.OpPromote {
			t.Fatalf("operations %v", a.dos)
		}
		fences := a.fences
		a.hangFor(10*hungRestartTimeout, withSoleRight)
		if a.fences != fences {
			t.Error("a promotion that takes its time was cut short")
		}
	})
}

// TestHungMirror checks that a hung mirror is restarted by its own agent.
func TestHungMirror(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.observeEngine()
	a.finishOp()
	a.hangFor(hungRestartTimeout - 2*time.Second)
	if a.fences != 0 {
		t.Fatal("killed too early")
	}
	a.hangFor(4 * time.Second)
	if a.fences != 1 {
		t.Fatalf("fenced %d times", a.fences)
	}
	a.now = a.now.Add(100 * ms)
	a.observeEngine(func(e *lease.Observation) { e.Running, e.Role, e.Following = false, lease.RoleNone, false })
	if a.do.Op != lease.OpFollow {
		t.Errorf("operations %v", a.dos)
	}
}

// TestHungMirrorLeftAlone: a mirror that could not resume replication is not killed. It may be the last copy, or
// another pair's database.
func TestHungMirrorLeftAlone(t *testing.T) {
	for name, unfit := range map[string]func(a *agent){
		"foreign": func(a *agent) {
			a.finishOp(func(d *lease.EngineDone) { d.Err, d.Foreign = "another database", true })
			a.hangFor(2 * hungRestartTimeout)
		},
		"primary silent": func(a *agent) {
			a.finishOp()
			for range 2 * hungRestartTimeout / time.Second {
				a.now = a.now.Add(time.Second)
				a.witnessResponds()
				a.step(lease.ObservationFailed{})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
			a.observeEngine()
			if unfit(a); a.fences != 0 {
				t.Errorf("fenced %d times", a.fences)
			}
		})
	}
}

// TestCrashesForgotten: a primary that crashed twice while sole, and has been healthy since, does not release its
// epoch when it is armed again.
func TestCrashesForgotten(t *testing.T) {
	for _, ran := range []time.Duration{time.Second, time.Minute} {
		a := solePrimary(t)
		for range 2 {
			a.crashEarly(time.Minute, withSoleRight)
			a.engine.Run += "+"
			a.finishOp()
			a.finishOp()
		}
		for end := a.now.Add(ran); a.now < end; {
			a.now = a.now.Add(200 * ms)
			a.witnessResponds(withSoleRight)
			a.observeEngine()
		}
		a.do = lease.Do{}
		a.now = a.now.Add(200 * ms)
		a.witnessResponds(nextRevision) // leased
		a.observeEngine(mirrorAttached)
		if stopped := a.do.Op == lease.OpStop; stopped != (ran < 10*time.Second) {
			t.Errorf("ran for %v: stopped %t (%v)", ran, stopped, a.dos)
		}
	}
}

// TestShortStall: with a short lease a pause of the disk is still no reason to fail over.
func TestShortStall(t *testing.T) {
	a := leasedPrimary(t)
	a.witnessResponds(func(s *lease.WitnessResponse) {
		s.Timing.Lease, s.Timing.Heartbeat, s.Revision = testLease/3, 200*ms, s.Revision+1
	})
	a.observeEngine(mirrorAttached, stalledFor(4900*ms))
	if a.do.Op == lease.OpStop {
		t.Error("released after less than 5 s")
	}
	a.observeEngine(mirrorAttached, stalledFor(5100*ms))
	if a.do.Op != lease.OpStop {
		t.Errorf("operations %v", a.dos)
	}
}

// TestHungMirrorInFollow: a call that hangs with the database is terminated with it. A clone, during which the
// database is down, is not.
func TestHungMirrorInFollow(t *testing.T) {
	for _, runs := range []bool{true, false} {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine(func(e *lease.Observation) { e.Running = runs })
		if a.do.Op != lease.OpFollow {
			t.Fatalf("operations %v", a.dos)
		}
		a.hangFor(hungRestartTimeout + 2*time.Second)
		if ended := a.fences == 1; ended != runs {
			t.Errorf("running %t: ended %t", runs, ended)
		}
	}
}

// crashEarly crashes the database soon after its start, and delivers health checks and answers for d.
func (a *agent) crashEarly(d time.Duration, changes ...func(*lease.WitnessResponse)) {
	a.t.Helper()
	a.step(lease.EngineExited{Reason: "no space left", Soon: true})
	if a.do.Op != lease.OpStop {
		a.do = lease.Do{}
	}
	a.engine.Running, a.engine.Role, a.engine.MirrorAttached = false, lease.RoleNone, false
	for end := a.now.Add(d); a.now < end && a.do.Op == lease.OpNone; {
		a.now = a.now.Add(100 * ms)
		a.observeEngine()
		a.witnessResponds(changes...)
	}
}

// TestDiesAgain: a database that keeps crashing after startup, as on a full disk, is restarted with backoff.
func TestDiesAgain(t *testing.T) {
	t.Run("sole: backs off and reports it", func(t *testing.T) {
		a := solePrimary(t)
		for _, seconds := range []int{2, 4, 8, 16, 32, 60, 60} {
			pause := time.Duration(seconds) * time.Second
			began := a.now
			a.crashEarly(time.Hour, withSoleRight)
			if got := a.now.Sub(began); a.do.Op != lease.OpPromote || got < pause || got > pause+200*ms {
				t.Fatalf("tried again after %v, not %v: %v", got, pause, a.do.Op)
			}
			if c := a.report().Complaint; !strings.Contains(c, "no space left") {
				t.Errorf("error %q", c)
			}
			a.engine.Run += "+"
			a.finishOp()
			a.finishOp() // release commits
		}
	})
	t.Run("sole: a much later crash does not count", func(t *testing.T) {
		a := solePrimary(t)
		a.crashEarly(time.Hour, withSoleRight)
		a.finishOp()
		a.finishOp()
		a.step(lease.EngineExited{Reason: "killed"})
		a.engine.Running, a.engine.Role = false, lease.RoleNone
		a.do = lease.Do{}
		a.now = a.now.Add(100 * ms)
		a.observeEngine()
		a.witnessResponds(withSoleRight)
		if a.do.Op != lease.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("leased without a mirror: released after two", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.crashEarly(time.Hour)
		if a.do.Op != lease.OpPromote {
			t.Fatalf("operations %v", a.dos)
		}
		a.engine.Run += "+"
		a.finishOp()
		a.crashEarly(time.Hour)
		if a.do.Op != lease.OpStop {
			t.Fatalf("operations %v", a.dos)
		}
	})
	t.Run("mirror: backs off", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		a.finishOp()
		for _, seconds := range []int{2, 4, 8} {
			pause := time.Duration(seconds) * time.Second
			began := a.now
			a.crashEarly(time.Hour)
			if got := a.now.Sub(began); a.do.Op != lease.OpFollow || got < pause || got > pause+200*ms {
				t.Fatalf("tried again after %v, not %v: %v", got, pause, a.do.Op)
			}
			a.finishOp()
		}
	})
}

// TestHangIsReported checks that reports carry the length of a hang until the database responds again.
func TestHangIsReported(t *testing.T) {
	a := leasedPrimary(t)
	if a.hangFor(2 * testLease); a.report().HungFor != 2*testLease {
		t.Errorf("hung for %v, want %v", a.report().HungFor, 2*testLease)
	}
	if a.observeEngine(); a.report().HungFor != 0 {
		t.Errorf("hung for %v after a response", a.report().HungFor)
	}
}
