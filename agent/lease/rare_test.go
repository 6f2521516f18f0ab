package lease_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// These tests have the inputs that the simulation does not produce.

func TestManualPromotionLeavesThePrimarysHistory(t *testing.T) {
	file := fileOf("b", 1, "a")
	file.Data = lease.DataFile{Since: 1, Joined: true}
	b := startAgent(t, "b", file, lease.Mark{})
	b.observeEngine(func(e *lease.Observation) { e.Role, e.Following = lease.RolePrimary, false })
	if b.disk.Data.Joined || b.fences == 0 {
		t.Errorf("fenced %d times, and saved %+v", b.fences, b.disk.Data)
	}
}

func TestRevertedMirrorNeedsTheWitnessesMark(t *testing.T) {
	at := func(offset uint64) lineage.Point { return lineage.Point{Branch: 1, Offset: offset} }
	holding := func(offset uint64) func(*lease.Observation) {
		return func(e *lease.Observation) {
			e.History = &lineage.History{Ends: []lineage.Point{at(offset)}, Exact: true}
		}
	}
	file := fileOf("b", 1, "a")
	file.Data = lease.DataFile{Since: 1, Received: lineage.Mark{Epoch: 1, Point: at(10)}}
	b := startAgent(t, "b", file, lease.Mark{})
	b.observeEngine(holding(10))
	b.finishOp()
	if !b.report().OnlyMarksChecked {
		t.Error("its own mark counts as proof")
	}
	b.witnessResponds(func(r *lease.WitnessResponse) {
		r.Marks = lineage.Marks{Since: 1, Acknowledged: lineage.Mark{Epoch: 1, Revision: 10, Point: at(50)}}
	})
	for _, offset := range []uint64{10, 50} {
		if b.observeEngine(holding(offset)); b.report().OnlyMarksChecked != (offset < 50) {
			t.Errorf("at %d, it reports %+v", offset, b.report())
		}
	}
}

func TestCrashComplaintExpires(t *testing.T) {
	a := solePrimary(t)
	a.crashEarly(100*ms, withSoleRight)
	a.engine.Running, a.engine.Role, a.engine.Run = true, lease.RolePrimary, "2" // started by hand
	complaint := a.report().Complaint
	for range 2 {
		a.now = a.now.Add(time.Hour)
		a.observeEngine()
	}
	if now := a.report().Complaint; complaint == "" || now != "" {
		t.Errorf("it reported %q, and later %q", complaint, now)
	}
}

func TestLetGoNeedsNoLogin(t *testing.T) {
	a := solePrimary(t)
	a.observeEngine(func(e *lease.Observation) { e.Refused = "wrong password" })
	a.witnessResponds(withSoleRight, withOrder(lease.OrderUnmanage))
	for range 3 {
		if a.do.Op != lease.OpNone {
			a.finishOp()
		}
	}
	if !slices.Contains(a.dos, lease.OpLetGo) {
		t.Errorf("ran %v", a.dos)
	}
}

func TestFencedOperationIsNoFailure(t *testing.T) {
	b := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	b.observeEngine()
	if b.finishOp(withFailure, func(d *lease.EngineDone) { d.Cut = true }); b.report().Complaint != "" {
		t.Errorf("it reports %q", b.report().Complaint)
	}
}

func TestHostWithoutAPairIsLeftAlone(t *testing.T) {
	a := startWithoutFile(t, "a")
	a.observeEngine(func(e *lease.Observation) {
		e.Warnings = []lease.Warning{{Code: "other_manager", Text: "Patroni runs", Command: "stop it"}}
	})
	if got := a.report().Complaint; got != "Patroni runs (mend: stop it)" {
		t.Errorf("it reports %q", got)
	}
	if a.step(lease.EngineExited{}); hasAction[lease.Note](a) || hasAction[lease.Do](a) {
		t.Errorf("an exit leads to %+v", a.acts)
	}
	if why := a.s.OverrideRefusal(a.now); !strings.Contains(why, "not in a formed pair") {
		t.Errorf("break glass: %q", why)
	}
	if a.step(lease.ShutDown{}); !a.s.ShutdownDone(a.now) {
		t.Error("it delays a shutdown")
	}
}

func TestCloneTakesNoLease(t *testing.T) {
	file := fileOf("a", 1, "a")
	file.Duplicate = true
	a := startAgent(t, "a", file, lease.Mark{})
	a.observeEngine()
	if a.witnessResponds(); a.fence != (lease.Renew{}) || a.s.OverrideRefusal(a.now) != lease.DuplicateMessage {
		t.Errorf("lease %+v; break glass: %q", a.fence, a.s.OverrideRefusal(a.now))
	}
}

func TestPartnerNamesAnUnknownPrimary(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.partnerGrants(a.now, func(r *lease.PartnerResponse) { r.Message.Epoch, r.Message.Primary, r.Message.Lease = 3, "c", 0 })
	if a.disk.Primary != "c" || a.disk.Peer != (lease.Peer{Host: "c"}) {
		t.Errorf("saved %+v", a.disk)
	}
}

func TestUnknownEventPanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the event was ignored")
		}
	}()
	lease.Step(lease.State{}, struct{ lease.Tick }{}, 0)
}

func TestLagOutlastsTheHold(t *testing.T) {
	var lag lease.LagTracker
	for n, step := range []struct {
		commits           lease.Commits
		position, flushed uint64
		lacks             bool
	}{
		{lease.CommitsHeld, 10, 9, false}, {lease.CommitsAlone, 11, 10, true}, {lease.CommitsHeld, 13, 11, true},
		{lease.CommitsHeld, 14, 12, true}, {lease.CommitsHeld, 15, 13, false}, {lease.CommitsHeld, 16, 13, false},
	} {
		age, _ := lag.AddSample(&lease.Observation{
			Began: lease.Instant(n + 1), Role: lease.RolePrimary, Commits: step.commits, Position: step.position,
			MirrorAttached: true, MirrorFlushed: step.flushed,
		}, time.Second)
		if (age > 0) != step.lacks {
			t.Errorf("%+v: the lag is %v", step, age)
		}
	}
}

func TestFailedFollowIsRepeated(t *testing.T) {
	b := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	b.observeEngine()
	b.finishOp()
	waitFor := func(following bool) {
		for range 30 {
			b.now = b.now.Add(time.Second)
			b.observeEngine(func(e *lease.Observation) { e.Following = following })
		}
	}
	waitFor(false)
	b.finishOp(withFailure)
	waitFor(true)
	if b.do.Op != lease.OpFollow {
		t.Errorf("a standby that has reconnected by itself is left with an unfinished repair: %v", b.dos)
	}
}

func TestCrashedPrimaryIsNotLeftToDamagedMirror(t *testing.T) {
	for code, want := range map[string]lease.Op{"other": lease.OpStop, "standby_damaged": lease.OpPromote} {
		a := leasedPrimary(t)
		a.observeEngine(mirrorAttached)
		a.partnerRequests(func(m *lease.PartnerMessage) {
			m.AskLease, m.Engine.Promotable, m.Engine.Warnings = false, true, []lease.Warning{{Code: code}}
		})
		a.crashEarly(time.Minute)
		if a.do.Op != want {
			t.Errorf("with the warning %s, the operation is %v, want %v", code, a.do.Op, want)
		}
	}
}
