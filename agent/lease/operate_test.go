package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// replicatingMirror returns a host that replicates in epoch 1.
func replicatingMirror(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.observeEngine()
	if a.do.Op != lease.OpFollow {
		t.Fatalf("operations %v", a.dos)
	}
	a.finishOp()
	a.at(testLease)
	a.observeEngine()
	a.resetBase()
	a.dos = nil
	return a
}

// TestMirror: replication is set up once per epoch, and a replicating mirror is left alone.
func TestMirror(t *testing.T) {
	t.Run("a replicating mirror is left alone", func(t *testing.T) {
		a := replicatingMirror(t)
		for at := 200 * ms; at < 20*time.Second; at += 200 * ms {
			a.at(at)
			a.observeEngine()
		}
		if len(a.dos) > 0 {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("a receiver may come back by itself for a while", func(t *testing.T) {
		a := replicatingMirror(t)
		a.observeEngine(func(e *lease.Observation) { e.Following = false })
		a.at(5*time.Second - ms)
		a.observeEngine()
		if len(a.dos) > 0 {
			t.Fatalf("operations %v", a.dos)
		}
		a.at(5 * time.Second)
		a.observeEngine()
		if a.do.Op != lease.OpFollow {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("a new epoch of the same primary is followed again", func(t *testing.T) {
		a := replicatingMirror(t)
		a.witnessResponds(newEpoch("a"))
		if a.do.Op != lease.OpFollow {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("a clone goes on through a new epoch of the same primary", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		do := a.do
		a.witnessResponds(newEpoch("a"))
		if a.do != do {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("promoted in the middle of a clone: the clone is ended", func(t *testing.T) {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		a.at(testLease)
		a.witnessResponds(newEpoch("b"))
		a.witnessResponds()
		if a.do.Op != lease.OpPromote {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("data of another database: not tried again before that has changed", func(t *testing.T) {
		a := replicatingMirror(t)
		a.witnessResponds(newEpoch("a"))
		a.finishOp(withFailure, func(d *lease.EngineDone) { d.Foreign = true })
		if a.report().Complaint == "" {
			t.Error("no error")
		}
		a.at(time.Minute)
		a.observeEngine()
		if a.do.Op != lease.OpNone {
			t.Fatalf("operations %v", a.dos)
		}
		a.observeEngine(func(e *lease.Observation) { e.SystemID = "" })
		if a.do.Op != lease.OpFollow {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("no primary to follow yet", func(t *testing.T) {
		f := fileOf("b", 1, "a")
		f.Peer.ServiceAddress = ""
		a := startAgent(t, "b", f, lease.Mark{})
		a.observeEngine()
		if len(a.dos) > 0 {
			t.Errorf("operations %v", a.dos)
		}
	})
}

// TestFailedOperation: a failed operation is retried after a delay, and blocks nothing else.
func TestFailedOperation(t *testing.T) {
	t.Run("tried again after two seconds", func(t *testing.T) {
		a := replicatingMirror(t)
		a.witnessResponds(newEpoch("a"))
		a.finishOp(withFailure)
		a.at(2*time.Second - ms)
		a.observeEngine()
		if a.do.Op != lease.OpNone {
			t.Fatalf("operations %v", a.dos)
		}
		a.at(2 * time.Second)
		a.observeEngine()
		if a.do.Op != lease.OpFollow {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("a failed hold does not hold a release up", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(func(e *lease.Observation) { e.Run = "2" })
		a.finishOp()
		a.observeEngine(mirrorAttached)
		if a.do.Op != lease.OpHold {
			t.Fatalf("operations %v", a.dos)
		}
		a.finishOp(withFailure)
		a.at(100 * ms)
		a.step(lease.EngineExited{Reason: "test"})
		if a.do.Op != lease.OpStop {
			t.Errorf("operations %v", a.dos)
		}
	})
	t.Run("the result of a canceled operation is ignored", func(t *testing.T) {
		a := replicatingMirror(t)
		a.witnessResponds(newEpoch("a"))
		old := a.do
		a.witnessResponds(newEpoch("b"))
		a.at(testLease)
		a.witnessResponds()
		a.step(lease.EngineDone{Op: old.Op, ID: old.ID, Err: "cancelled"})
		if a.report().Complaint != "" || a.do.Op != lease.OpPromote {
			t.Errorf("reports %q, operations %v", a.report().Complaint, a.dos)
		}
	})
	t.Run("leased: the epoch is released after two failed starts", func(t *testing.T) {
		a := leasedPrimary(t)
		a.observeEngine(mirrorDetached)
		a.step(lease.EngineExited{Reason: "test"})
		a.engine.Running, a.engine.Role = false, lease.RoleNone
		tries := 0
		for at := 100 * ms; at < 20*time.Second && a.do.Op != lease.OpStop; at += 100 * ms {
			a.at(at)
			a.observeEngine()
			a.witnessResponds()
			if a.do.Op == lease.OpPromote {
				tries++
				a.finishOp(withFailure)
			}
		}
		if tries != 2 || a.do.Op != lease.OpStop {
			t.Errorf("tried %d times, operations %v", tries, a.dos)
		}
	})
	t.Run("sole: it is tried forever", func(t *testing.T) {
		a := solePrimary(t)
		a.step(lease.EngineExited{Reason: "test"})
		a.engine.Running, a.engine.Role = false, lease.RoleNone
		tries := 0
		for at := 100 * ms; at < time.Minute; at += 100 * ms {
			a.at(at)
			a.observeEngine()
			a.witnessResponds(withSoleRight)
			if a.do.Op == lease.OpPromote {
				tries++
				a.finishOp(withFailure)
			}
		}
		if tries < 29 { // every 2 s: no other host can serve
			t.Errorf("tried %d times", tries)
		}
	})
}

// TestOperationsOfAnEpoch: an operation started in one epoch proves nothing in the next, which may have another
// mirror.
func TestOperationsOfAnEpoch(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.at(testLease)
	a.observeEngine()
	a.witnessResponds()
	do := a.do
	if do.Op != lease.OpPromote {
		t.Fatalf("operations %v", a.dos)
	}
	a.witnessResponds(newEpoch("a"), func(s *lease.WitnessResponse) { s.Peer.Host, s.Mirror, s.Lease = "c", "c", testLease })
	if a.do.Op != lease.OpPromote || a.do.ID == do.ID || a.do.Peer.Host != "c" {
		t.Errorf("operations %v, the last for %q", a.dos, a.do.Peer.Host)
	}
	a.step(lease.EngineDone{Op: do.Op, ID: do.ID, Engine: a.engine})
	a.wantServing(false)
}

// TestStartedByOthers checks that an externally restarted database is promoted again.
func TestStartedByOthers(t *testing.T) {
	a := leasedPrimary(t)
	a.observeEngine(func(e *lease.Observation) { e.Run, e.Role = "2", lease.RoleMirror })
	if a.do.Op != lease.OpPromote || a.report().Serving {
		t.Errorf("operations %v, serving %t", a.dos, a.report().Serving)
	}
}

// TestTermHeard: the reported term comes from the newest answered request, because a restored witness may have a
// lower term.
func TestTermHeard(t *testing.T) {
	a := leasedPrimary(t)
	term := func(n uint64, sent time.Duration) func(*lease.WitnessResponse) {
		return func(s *lease.WitnessResponse) { s.Term, s.Sent = n, a.base.Add(sent) }
	}
	a.at(time.Second)
	for _, test := range []struct {
		term uint64
		sent time.Duration
		want uint64
	}{{7, 500 * ms, 7}, {6, 400 * ms, 7}, {3, 600 * ms, 3}} {
		a.witnessResponds(term(test.term, test.sent))
		if a.s.TermHeard != test.want {
			t.Errorf("after term %d sent at %v: %d, want %d", test.term, test.sent, a.s.TermHeard, test.want)
		}
	}
}

// TestStatus checks the status that load balancers and dashboards read.
func TestStatus(t *testing.T) {
	for _, test := range []struct {
		name string
		a    *agent
		want lease.Status
	}{
		{"leased primary", leasedPrimary(t), lease.Status{Managed: true, Primary: true, Serving: true, Right: lease.RightLeased}},
		{"sole primary", solePrimary(t), lease.Status{Managed: true, Primary: true, Serving: true, Right: lease.RightSole}},
		{"mirror", replicatingMirror(t), lease.Status{Managed: true, Following: true}},
		{"no pair", startWithoutFile(t, "a"), lease.Status{}},
	} {
		got := test.a.s.Status(test.a.now)
		if got.Managed != test.want.Managed || got.Primary != test.want.Primary || got.Serving != test.want.Serving ||
			got.Right != test.want.Right || got.Following != test.want.Following {
			t.Errorf("%s: %+v", test.name, got)
		}
	}
}

// A database that rejects its clients is not reported as serving, and keeps its role, its lease and its gate.
func TestDatabaseRefusesClients(t *testing.T) {
	a := leasedPrimary(t)
	a.observeEngine(func(e *lease.Observation) { e.RefusesClients = true })
	a.wantServing(false)
	if status := a.s.Status(a.now); !status.Serving || status.Op != lease.OpNone || !a.report().AskLease {
		t.Errorf("the status is %+v", status)
	}
	a.observeEngine(func(e *lease.Observation) { e.RefusesClients = false })
	a.wantServing(true)
}

// Canceling the stop would kill the server.
func TestRestartWaitsForAStoppingMirror(t *testing.T) {
	a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	a.observeEngine()
	a.finishOp()
	a.witnessResponds(func(r *lease.WitnessResponse) { r.Restart = a.engine.Run })
	a.observeEngine(func(e *lease.Observation) { e.Role = lease.RoleNone })
	if a.do.Op != lease.OpStop {
		t.Fatalf("operations %v", a.dos)
	}
	if a.finishOp(); a.do.Op != lease.OpFollow {
		t.Errorf("operations %v", a.dos)
	}
}
