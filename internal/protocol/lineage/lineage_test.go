package lineage

import "testing"

func at(branch, offset uint64) Point { return Point{Series: 1, Branch: branch, Offset: offset} }

func TestContainsAndLacks(t *testing.T) {
	ends := []Point{at(2, 100), at(5, 200)}
	exact, bound, short := &History{Ends: ends, Exact: true}, &History{Ends: ends}, &History{Ends: ends, Truncated: true}
	for name, tt := range map[string]struct {
		h               *History
		p               Point
		contains, lacks bool
	}{
		"no point":                      {nil, Point{}, true, false},
		"unknown history":               {nil, at(5, 1), false, false},
		"the very end":                  {exact, at(5, 200), true, false},
		"past an exact end":             {exact, at(5, 201), false, true},
		"past a lower bound":            {bound, at(5, 201), false, false},
		"past a switch point":           {bound, at(2, 101), false, true},
		"another branch":                {short, at(3, 150), false, true},
		"a branch that may be omitted":  {short, at(1, 50), false, false},
		"a series from a major upgrade": {exact, Point{Series: 2, Branch: 1, Offset: 900}, false, false},
	} {
		if contains, lacks := tt.h.Contains(tt.p), tt.h.Lacks(tt.p); contains != tt.contains || lacks != tt.lacks {
			t.Errorf("%s: contains %t, lacks %t", name, contains, lacks)
		}
	}
}

func TestWouldDiscard(t *testing.T) {
	own := &History{Ends: []Point{at(1, 120)}, Exact: true}
	primary := &History{Ends: []Point{at(1, 100), at(2, 110)}, Exact: true}
	for keep, want := range map[Point]bool{
		{}: false, at(1, 100): false, at(1, 101): true, at(1, 1).WholeBranch(): true, at(3, 500): false,
	} {
		if got := WouldDiscard(own, primary, keep); got != want {
			t.Errorf("keeping %+v: %t", keep, got)
		}
	}
}

func TestMergeIgnoresOrder(t *testing.T) {
	all := []Marks{
		{Since: 1, Acknowledged: Mark{1, 9, at(1, 900)}, Timeline: Timeline{1, 7, 0}},
		{Since: 2, Timeline: Timeline{2, 1, 0}},
		{Since: 1, Acknowledged: Mark{2, 10, at(2, 500)}},
		{Acknowledged: Mark{2, 11, at(3, 400)}},
	}
	want := Marks{Since: 2, Acknowledged: all[3].Acknowledged, Timeline: Timeline{2, 1, 0}}
	for first := range all {
		var got Marks
		for i := range all {
			got = got.Merge(all[(first+i)%len(all)])
		}
		if got != want {
			t.Errorf("beginning with %d: %+v", first, got)
		}
	}
	if got := all[0].Merge(all[1]); !got.Acknowledged.IsZero() {
		t.Errorf("a mark outlives an accepted loss: %+v", got)
	}
}
