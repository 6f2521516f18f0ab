package main

import (
	"cmp"
	"fmt"
)

// work is the part of a command's measurements that has no saved result yet.
type work struct {
	runs        []plannedRun
	firstRandom int // index of the next random fault
	draws       []drawResult
	soak        bool
}

type plannedRun struct {
	row    row
	number int // from 1
}

// remainingWork subtracts the saved results from what the options ask for. Every row gets its first run before any
// gets its second, so that an interrupted matrix is as complete as it can be. A failed run is a result and is not
// repeated.
func remainingWork(o options, saved results) work {
	w := work{firstRandom: len(saved.forRow(randomRow)), soak: o.soak > 0 && len(saved.forRow(o.chooseSoak())) == 0}
	for n := range o.runs {
		for _, r := range o.rows {
			if len(saved.forRow(o.resultName(r))) <= n {
				w.runs = append(w.runs, plannedRun{r, n + 1})
			}
		}
	}
	named, seeded := map[string]bool{}, map[uint64]bool{}
	for _, d := range saved.Drawn {
		if d.Seed == 0 {
			named[d.States] = true
		} else {
			seeded[d.Seed] = true
		}
	}
	for _, c := range o.states {
		if !named[c.String()] {
			w.draws = append(w.draws, drawResult{States: c.String()})
		}
	}
	for seed := o.seed; len(seeded) < o.draws; seed++ {
		if !seeded[seed] {
			seeded[seed] = true
			w.draws = append(w.draws, drawResult{Seed: seed, States: drawCombination(seed, allStates()).String()})
		}
	}
	return w
}

// resultName returns the name under which the results of a row are saved.
func (o *options) resultName(r row) string {
	if o.busy {
		return r.whileBusy().flag
	}
	return r.flag
}

// adoptOptions records the options that results depend on. It refuses options that contradict saved results, which
// would otherwise pass for measurements that were never made.
func (r *results) adoptOptions(o options, defaultSeed uint64) error {
	switch {
	case len(r.Runs)+len(r.Drawn) == 0:
	case r.engine() != o.engine || r.Profile != o.profile || r.Programs != o.programs:
		return fmt.Errorf("it has results of -engine %s -profile %q -programs %q", r.engine(), r.Profile, r.Programs)
	case o.seed != 0 && o.seed != r.Seed:
		return fmt.Errorf("it has results of -seed %d", r.Seed)
	case o.soak != 0 && r.Soak != 0 && o.soak != r.Soak:
		return fmt.Errorf("it has results of -soak %v", r.Soak)
	}
	r.Engine, r.Profile, r.Programs = o.engine, o.profile, o.programs
	r.Seed, r.Soak, r.Note = cmp.Or(o.seed, r.Seed, defaultSeed), cmp.Or(o.soak, r.Soak), cmp.Or(o.note, r.Note)
	return nil
}
