package hold_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/lineage"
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
			a.observeEngine(func(e *hold.Observation) {
				e.History = &lineage.History{Ends: []lineage.Point{{Branch: 2, Offset: end}}, Exact: c.exact}
			})
		}
		a.witnessResponds(func(r *hold.WitnessResponse) {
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
		a.observeEngine(func(e *hold.Observation) {
			e.History = &lineage.History{Ends: []lineage.Point{{Series: series, Branch: 2, Offset: 200}}, Exact: true}
		})
		a.witnessResponds(func(r *hold.WitnessResponse) {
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
		file.Data = hold.DataFile{Since: 1, Received: lineage.Mark{Epoch: 1, Revision: revision, Point: point}}
		a := startAgent(t, "b", file, hold.Mark{})
		a.witnessResponds()
		a.observeEngine()
		if a.do.Op != hold.OpFollow || a.do.Keep[2] != want {
			t.Errorf("revision %d: %v keeps %v, want %v", revision, a.do.Op, a.do.Keep, want)
		}
	}
}
