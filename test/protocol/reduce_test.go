package protocol

import (
	"strings"
	"testing"
	"time"
)

// Reduce removes faults from a failing schedule for as long as it fails in the same way, and returns the
// remaining faults and the violation. The remaining faults keep their times.
func Reduce(seed uint64) (faults []string, o Outcome) {
	return reduce(seed, func() *schedule { return newSchedule(seed, false) })
}

func reduce(seed uint64, fresh func() *schedule) (faults []string, o Outcome) {
	o = fresh().runPlan(seed, nil)
	if len(o.Violations) == 0 {
		return nil, o
	}
	wanted := violationKind(o.Violations[0])
	plan := fresh().plan
	without := make([]bool, len(plan))
	fails := func() bool {
		again := fresh().runPlan(seed, without)
		if len(again.Violations) == 0 || violationKind(again.Violations[0]) != wanted {
			return false
		}
		o = again
		return true
	}
	for size := len(plan) / 2; size > 0; {
		progress := false
		for from := 0; from < len(plan); from += size {
			former := append([]bool(nil), without...)
			for i := from; i < min(from+size, len(plan)); i++ {
				without[i] = true
			}
			if countKept(without) == countKept(former) {
				continue
			}
			if fails() {
				progress = true
			} else {
				without = former
			}
		}
		if !progress || size > 1 {
			size /= 2
		}
	}
	at := time.Duration(0)
	for i, f := range plan {
		if !without[i] {
			faults = append(faults, "after "+at.String()+": "+f.what)
		}
		at += f.wait
	}
	return faults, o
}

func countKept(without []bool) (n int) {
	for _, w := range without {
		if !w {
			n++
		}
	}
	return n
}

// violationKind returns the first words of a violation, without pair and host names.
func violationKind(violation string) string {
	words := strings.Fields(violation)
	if len(words) > 0 && strings.HasPrefix(words[0], "p") && len(words[0]) == 2 {
		words = words[1:]
	}
	if len(words) > 0 && len(words[0]) == 1 {
		words = words[1:] // a host
	}
	if len(words) > 2 {
		words = words[:2]
	}
	if len(words) > 0 && words[0] == "G2:" {
		words = words[:1]
	}
	return strings.Join(words, " ")
}

// TestSimulationCanFail: with clock drift above the 1 % that the guarantees assume, the simulation must find a
// right that outlives its lease, and reduce that schedule.
func TestSimulationCanFail(t *testing.T) {
	for seed := uint64(1); seed <= 100; seed++ {
		apart := func() *schedule {
			s := newSchedule(seed, false)
			for i, a := range s.agents {
				a.rate = 0.8 + 0.4*float64(i%2)
			}
			return s
		}
		o := apart().runPlan(seed, nil)
		if len(o.Violations) == 0 {
			continue
		}
		want := violationKind(o.Violations[0])
		faults, reduced := reduce(seed, apart)
		if len(faults) >= o.Faults || len(reduced.Violations) == 0 || violationKind(reduced.Violations[0]) != want {
			t.Errorf("seed %d: %v with %d faults, reduced to %d with %v", seed, o.Violations, o.Faults, len(faults),
				reduced.Violations)
		}
		return
	}
	t.Error("clocks that are far apart break nothing")
}
