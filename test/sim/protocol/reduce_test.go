package protocol

import (
	"regexp"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// reduce leaves moves out of a failing schedule for as long as it fails in the same way. Their waits remain.
func reduce(generate func() *schedule) []move {
	plan := generate().plan
	wanted := generate().failureOf(plan)
	for size := len(plan) / 2; size > 0 && wanted != ""; size /= 2 {
		for end := len(plan); end > 0; end -= size {
			fewer := slices.Clone(plan)
			for i := max(0, end-size); i < end; i++ {
				fewer[i].run = nil
			}
			if countMoves(fewer) < countMoves(plan) && generate().failureOf(fewer) == wanted {
				plan = fewer
			}
		}
	}
	return plan
}

func countMoves(plan []move) int {
	return len(slices.DeleteFunc(slices.Clone(plan), func(m move) bool { return m.run == nil }))
}

var namesAndNumbers = regexp.MustCompile(`\b[a-z]\b|\S*\d\S*`)

// failureOf plays a plan and returns the kind of its failure, or "".
func (s *schedule) failureOf(plan []move) string {
	s.plan = plan
	switch s.play(); {
	case len(s.faults) > 0:
		return namesAndNumbers.ReplaceAllString(s.faults[0], "_")
	case len(s.stalls) > 0:
		return s.stalls[len(s.stalls)-1].reason
	}
	return ""
}

// TestSimulationCanFail: with clock drift above the 1 % that the guarantees assume, the simulation must find a
// right that outlives its lease, and reduce that schedule.
func TestSimulationCanFail(t *testing.T) {
	need.Time(t)
	for seed := uint64(1); seed <= 100; seed++ {
		apart := func() *schedule {
			s := scopes["TestRandomFaults"].generate(seed)
			for i, a := range s.agents {
				a.rate = 0.8 + 0.4*float64(i%2)
			}
			return s
		}
		s := apart()
		want := s.failureOf(s.plan)
		if len(s.faults) == 0 {
			continue
		}
		plan := reduce(apart)
		if got := apart().failureOf(plan); got != want || countMoves(plan) >= len(s.plan) {
			t.Errorf("seed %d: %q with %d moves, reduced to %d with %q", seed, want, len(s.plan), countMoves(plan), got)
		}
		return
	}
	t.Error("clocks that are far apart break nothing")
}
