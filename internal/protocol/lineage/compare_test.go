package lineage

import "testing"

// smallHoldings returns copies of a history in which branch 2 leaves branch 1 at offset 2, and branch 3 at offset 3.
func smallHoldings() (all []Holding) {
	for _, ends := range [][]Point{
		{{0, 1, 2}}, {{0, 1, 3}}, {{0, 1, 5}}, {{0, 1, 2}, {0, 2, 3}}, {{0, 1, 2}, {0, 2, 5}}, {{0, 1, 3}, {0, 3, 4}},
	} {
		for _, extra := range []uint64{0, 2} {
			all = append(all, Holding{History: &History{Ends: ends, Extra: extra, Exact: true}})
		}
	}
	return all
}

func TestCompare(t *testing.T) {
	exact := func(ends ...Point) Holding { return Holding{History: &History{Ends: ends, Exact: true}} }
	for name, tt := range map[string]struct {
		own, other Holding
		want       Gap
		shortfall  uint64
	}{
		"nothing reported":  {},
		"behind":            {exact(Point{0, 1, 2}), exact(Point{0, 1, 5}), Gap{LacksSome, 3}, 3},
		"ahead":             {exact(Point{0, 1, 5}), exact(Point{0, 1, 2}), Gap{HasAll, 0}, 0},
		"diverged, further": {exact(Point{0, 1, 5}), exact(Point{0, 1, 2}, Point{0, 2, 3}), Gap{LacksSome, 1}, 1},
		"by position":       {Holding{Position: 2}, Holding{Position: 5}, Gap{LacksSome, 3}, 3},
		"only a checkpoint": {Holding{Position: 2, Stopped: true}, Holding{Position: 5}, Gap{}, 0},
		"another timeline":  {Holding{Position: 5, Timeline: 1}, Holding{Position: 2, Timeline: 2}, Gap{}, 0},
		"an earlier epoch":  {Holding{Position: 5, Epoch: 1}, Holding{Position: 2, Epoch: 2}, Gap{LacksSome, 0}, 0},
	} {
		if got, short := Compare(tt.own, tt.other), Shortfall(tt.own, tt.other); got != tt.want || short != tt.shortfall {
			t.Errorf("%s: %+v and a shortfall of %d, want %+v and %d", name, got, short, tt.want, tt.shortfall)
		}
	}
}

func TestOnlyEqualCopiesHaveAllOfEachOther(t *testing.T) {
	all := smallHoldings()
	for i, a := range all {
		for k, b := range all {
			ab, ba := Compare(a, b).Relation, Compare(b, a).Relation
			if ab == Unknown || (ab == HasAll && ba == HasAll) != (i == k) {
				t.Errorf("%+v and %+v: %d and %d", a.History, b.History, ab, ba)
			}
		}
	}
}

// Knowing less of a copy's end may make a relation unknown, but never changes it or widens a gap.
func TestDoubtProvesNothing(t *testing.T) {
	for _, own := range smallHoldings() {
		inexact := *own.History
		inexact.Exact = false
		for _, other := range smallHoldings() {
			full := Compare(own, other)
			for _, less := range []Holding{{History: &inexact}, {History: own.History, Growing: true}, {}} {
				if got := Compare(less, other); got != full && got != (Gap{}) || Shortfall(less, other) > Shortfall(own, other) {
					t.Errorf("%+v against %+v: %+v, but %+v with full knowledge", less, other.History, got, full)
				}
			}
		}
	}
}
