package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// TestMarkBeyondOpenPrimary: a primary that was resumed from a snapshot with memory is behind on its own branch. A
// healthy one only seems so, in an observation that is older than the mark or that is a lower bound.
func TestMarkBeyondOpenPrimary(t *testing.T) {
	for name, c := range map[string]struct {
		end          uint64
		exact, older bool
	}{"resumed": {100, true, true}, "healthy": {200, true, false}, "lower bound": {100, false, false}} {
		a := leasedPrimary(t)
		observe := func(end uint64) {
			a.now = a.now.Add(10 * ms)
			a.observeEngine(func(e *lease.Observation) {
				e.History = &lineage.History{Ends: []lineage.Point{{Branch: 2, Offset: end}}, Exact: c.exact}
			})
		}
		a.witnessResponds(func(r *lease.WitnessResponse) {
			mark := lineage.Mark{Epoch: 1, Revision: 10, Point: lineage.Point{Branch: 2, Offset: 200}}
			r.Marks = lineage.Marks{Since: 1, Acknowledged: mark}
		})
		observe(100)
		observe(c.end)
		if r := a.s.Report(a.now); r.LacksMark != c.older || r.Serving == c.older {
			t.Errorf("%s: lacks the mark: %t, serves: %t", name, r.LacksMark, r.Serving)
		}
	}
}

// TestMarkOfLaterVersion: a primary from before a major upgrade has opened before the mark arrives, so that no
// promotion checks it.
func TestMarkOfLaterVersion(t *testing.T) {
	for series, older := range map[uint64]bool{1: true, 2: false} {
		a := leasedPrimary(t)
		a.observeEngine(func(e *lease.Observation) {
			e.History = &lineage.History{Ends: []lineage.Point{{Series: series, Branch: 2, Offset: 200}}, Exact: true}
		})
		a.witnessResponds(func(r *lease.WitnessResponse) {
			mark := lineage.Mark{Epoch: 1, Revision: 10, Point: lineage.Point{Series: 2, Branch: 2, Offset: 200}}
			r.Marks = lineage.Marks{Since: 1, Acknowledged: mark}
		})
		if r := a.s.Report(a.now); r.LacksMark != older || r.Serving == older {
			t.Errorf("series %d: lacks the mark: %t, serves: %t", series, r.LacksMark, r.Serving)
		}
	}
}

// TestMarkOfRestoredWitness: a standby keeps its whole branch only if the primary has marked that branch.
func TestMarkOfRestoredWitness(t *testing.T) {
	point := lineage.Point{Branch: 2, Offset: 200}
	for revision, want := range map[uint64]lineage.Point{0: point, 10: point.WholeBranch()} {
		file := fileOf("b", 1, "a")
		file.Data = lease.DataFile{Since: 1, Received: lineage.Mark{Epoch: 1, Revision: revision, Point: point}}
		a := startAgent(t, "b", file, lease.Mark{})
		a.witnessResponds()
		a.observeEngine()
		if a.do.Op != lease.OpFollow || a.do.Keep[2] != want {
			t.Errorf("revision %d: %v keeps %v, want %v", revision, a.do.Op, a.do.Keep, want)
		}
	}
}

// TestEpochIsSavedWithItsMark cuts the power after the first write of a step that also cancels an operation. The host
// knows its new primary from then on, and must know what that primary has to hold.
func TestEpochIsSavedWithItsMark(t *testing.T) {
	for _, epoch := range []uint64{1, 2} {
		a := leasedPrimary(t)
		a.witnessResponds(withOrder(lease.OrderRelease), func(r *lease.WitnessResponse) { r.Marks.Since = 1 })
		a.at(testLease)
		a.step(lease.Tick{})
		if a.observeEngine(); a.do.Op != lease.OpStop {
			t.Fatalf("the operation is %v, want a stop", a.do.Op)
		}
		mark := lineage.Mark{Epoch: epoch, Revision: 10, Point: lineage.Point{Branch: 2, Offset: 200}}
		actions := a.witnessResponds(newEpoch("b"), func(r *lease.WitnessResponse) {
			r.Marks = lineage.Marks{Since: 1, Acknowledged: mark}
		})
		var file lease.File
		for _, action := range slices.Backward(actions) {
			if save, ok := action.(lease.Save); ok {
				file = save.File
			}
		}

		a = startAgent(t, "a", file, lease.Mark{})
		if a.observeEngine(); a.do.Op != lease.OpFollow || a.do.Keep[0] != mark.Point {
			t.Errorf("mark of epoch %d: %v keeps %v, want a rejoin that keeps %v", epoch, a.do.Op, a.do.Keep, mark.Point)
		}
	}
}

// TestRevertedToForming: a mirror whose file is from before the first epoch may have granted a lease since.
func TestRevertedToForming(t *testing.T) {
	for self, want := range map[string]time.Duration{"a": 0, "b": testLease} {
		a := startAgent(t, self, fileOf(self, 0, "a"), lease.Mark{})
		if got := a.s.Report(a.now).Promise; got != want {
			t.Errorf("%s assumes a promise of %v, want %v", self, got, want)
		}
	}
}
