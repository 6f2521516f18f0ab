package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestRestartGate checks rule R10: nothing is opened before an answer to a request of this start.
func TestRestartGate(t *testing.T) {
	mark := func(until time.Duration) lease.Mark {
		return lease.Mark{Epoch: 1, Until: lease.Instant(time.Hour).Add(until)}
	}
	endless := lease.Mark{Epoch: 1, Endless: true}
	open := func(e *lease.Observation) {
		e.Role, e.Following, e.Commits = lease.RolePrimary, false, lease.CommitsAlone
	}
	for _, test := range []struct {
		name  string
		file  lease.File
		mark  lease.Mark
		story func(a *agent)
		// Whether clients are admitted, and the expected engine operations.
		ok  bool
		ops []lease.Op
	}{
		{"no response yet", fileOf("a", 1, "a"), lease.Mark{}, func(a *agent) { a.observeEngine() }, false, nil},
		{"answered, but the promise of a former start may be out", fileOf("a", 1, "a"), lease.Mark{}, func(a *agent) {
			a.observeEngine()
			a.at(testLease - ms)
			a.witnessResponds()
		}, false, nil},
		{"answered, and that promise is over", fileOf("a", 1, "a"), lease.Mark{}, func(a *agent) {
			a.observeEngine()
			a.at(testLease)
			a.witnessResponds()
		}, true, []lease.Op{lease.OpPromote}},
		{"the partner of the same epoch has reported", fileOf("a", 1, "a"), lease.Mark{}, func(a *agent) {
			a.observeEngine()
			a.at(testLease)
			a.partnerGrants(a.now)
		}, true, []lease.Op{lease.OpPromote}},
		{"the answer is to a request of the former start", fileOf("a", 1, "a"), lease.Mark{}, func(a *agent) {
			a.at(testLease)
			a.observeEngine()
			a.witnessResponds(func(s *lease.WitnessResponse) { s.Sent = a.base - 1 })
		}, false, nil},
		{"timed mark: an open database stays open, untouched", fileOf("a", 1, "a"), mark(time.Second), func(a *agent) {
			a.observeEngine(open)
		}, true, nil},
		{"timed mark: no longer than that", fileOf("a", 1, "a"), mark(time.Second), func(a *agent) {
			a.observeEngine(open)
			a.at(time.Second)
			a.step(lease.Tick{})
		}, false, nil},
		{"timed mark, and an answer: goes on without waiting for a promise", fileOf("a", 1, "a"), mark(time.Second),
			func(a *agent) {
				a.observeEngine(open)
				a.witnessResponds()
			}, true, []lease.Op{lease.OpPromote}},
		{"mark of another epoch", fileOf("a", 2, "a"), mark(time.Second), func(a *agent) { a.observeEngine(open) }, false, nil},
		{"mark of a released epoch", func() lease.File { f := fileOf("a", 1, "a"); f.Released = 1; return f }(), endless,
			func(a *agent) { a.observeEngine(open) }, false, nil},
		{"mark of a host that is mirror now", fileOf("a", 1, "b"), endless, func(a *agent) { a.observeEngine(open) }, false,
			[]lease.Op{lease.OpFollow}},
		{"endless mark: an open database stays open forever", fileOf("a", 1, "a"), endless, func(a *agent) {
			a.observeEngine(open)
			a.at(24 * time.Hour)
			a.observeEngine()
		}, true, nil},
		{"endless mark, and the partner's lease: it stays endless", fileOf("a", 1, "a"), endless, func(a *agent) {
			a.observeEngine(open)
			a.partnerGrants(a.now)
			a.at(24 * time.Hour)
			a.observeEngine()
		}, true, nil},
		{"endless mark, and the record is leased: it is over", fileOf("a", 1, "a"), endless, func(a *agent) {
			a.observeEngine(open)
			a.witnessResponds(noLease)
		}, false, nil},
		{"endless mark, and a database that is not open: nothing is opened", fileOf("a", 1, "a"), endless, func(a *agent) {
			a.observeEngine(func(e *lease.Observation) { e.Running, e.Role = false, lease.RoleNone })
			a.observeEngine()
		}, false, nil},
		{"timed mark, and a database that came up as a copy: nothing is opened", fileOf("a", 1, "a"), mark(time.Second),
			func(a *agent) { a.observeEngine(); a.observeEngine() }, false, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := startAgent(t, "a", test.file, test.mark)
			test.story(a)
			if _, _, ok := a.s.ServeUntil(a.now); ok != test.ok {
				t.Errorf("clients admitted: %t, want %t", ok, test.ok)
			}
			if !test.ok && a.fence != (lease.Renew{}) {
				t.Errorf("fence %+v", a.fence)
			}
			var ops []lease.Op
			for _, op := range a.dos {
				if op != lease.OpNone {
					ops = append(ops, op)
				}
			}
			if len(ops) != len(test.ops) || len(ops) > 0 && ops[0] != test.ops[0] {
				t.Errorf("operations %v, want %v", ops, test.ops)
			}
		})
	}
}

// TestWhateverEndedServiceNeedsANewAnswer: a right that was granted before service ended does not reopen the
// database.
func TestWhateverEndedServiceNeedsANewAnswer(t *testing.T) {
	for name, end := range map[string]func(a *agent){
		"the fence": func(a *agent) { a.step(lease.Fenced{Why: "test"}) },
		"a crash of an exposed primary's database": func(a *agent) {
			a.step(lease.EngineExited{Reason: "test"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := solePrimary(t)
			sent := a.now
			a.at(100 * ms)
			end(a)
			a.engine.Running, a.engine.Role = false, lease.RoleNone
			a.at(200 * ms)
			a.observeEngine()
			a.witnessResponds(withSoleRight, func(s *lease.WitnessResponse) { s.Sent = sent })
			if _, _, ok := a.s.ServeUntil(a.now); ok {
				t.Fatal("opened by an answer to an older request")
			}
			a.witnessResponds(withSoleRight)
			if _, _, ok := a.s.ServeUntil(a.now); !ok {
				t.Error("not opened by a new answer")
			}
		})
	}
}

// TestObservationsFromBeforeAFence: such health checks are outdated and ignored.
func TestObservationsFromBeforeAFence(t *testing.T) {
	a := leasedPrimary(t)
	seen := a.engine
	seen.Began = a.now
	a.at(100 * ms)
	a.step(lease.Fenced{Why: "test"})
	a.step(lease.EngineObserved{Engine: seen})
	if a.report().Engine.Running || a.fences > 0 {
		t.Error("believed")
	}
}

// TestFormingLeavesTheDatabaseAlone: the agent does not touch the database before the first epoch.
func TestFormingLeavesTheDatabaseAlone(t *testing.T) {
	a := startWithoutFile(t, "a")
	if a.report().Complaint == "" {
		t.Error("nothing reports that the database was not checked yet")
	}
	serve := func(e *lease.Observation) { e.Role, e.Commits = lease.RolePrimary, lease.CommitsAlone }
	a.observeEngine(serve)
	forming := func(s *lease.WitnessResponse) {
		s.Forming, s.Epoch, s.Lease, s.Right, s.Revision = true, 0, 0, lease.RightSole, 1
	}
	a.witnessResponds(forming)
	a.observeEngine()
	if a.fences > 0 || len(a.dos) > 0 || !a.saved || !a.report().FileKnown || a.report().Complaint != "" {
		t.Errorf("fenced %d times, operations %v, saved %t, report %+v", a.fences, a.dos, a.saved, a.report())
	}
	// The pair begins. An agent that knew it while forming has promised nothing and armed nothing.
	a.witnessResponds(withSoleRight, func(s *lease.WitnessResponse) { s.Epoch, s.Revision = 1, 2 })
	if !a.fence.Endless || a.fences > 0 || a.do.Op != lease.OpPromote {
		t.Errorf("fence %+v, fenced %d times, operations %v", a.fence, a.fences, a.dos)
	}
}

// TestNoRightNoService: a database that serves without a right is fenced at every health check.
func TestNoRightNoService(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 3, "b"), lease.Mark{})
	for i := range 3 {
		a.at(time.Duration(i) * 200 * ms)
		a.observeEngine(func(e *lease.Observation) { e.Running, e.Role = true, lease.RolePrimary })
	}
	if a.fences != 3 {
		t.Errorf("fenced %d times in 3 health checks", a.fences)
	}
}
