//go:build linux

package main

import (
	"slices"
	"sync"
)

// search tries faults many at a time and narrows down what does not pass. Which trials it runs depends only on the
// results of earlier ones, so a resumed sweep finds them all in its results file.
type search struct {
	// try runs one trial or returns its recorded result. It is called concurrently.
	try func(trial) result
	// substitute returns a fault to try instead of one with which no server runs.
	substitute func(fault) (fault, bool)
}

// narrowDown returns results that cover every fault of the trial: passed groups, single faults that did not pass, and
// the smallest groups that do not pass although all their parts do.
func (s search) narrowDown(t trial) []result {
	if len(t.Faults) == 0 {
		return nil
	}
	r := s.try(t)
	if r.Outcome == passed || len(t.Faults) == 1 {
		return []result{r}
	}
	found := s.narrowAll(splitTrial(t, r.Suspects))
	if !slices.ContainsFunc(found, r.explainedBy) {
		found = append(found, r)
	}
	return found
}

func (s search) narrowAll(trials []trial) []result {
	found := make([][]result, len(trials))
	var wg sync.WaitGroup
	for i, t := range trials {
		wg.Go(func() { found[i] = s.narrowDown(t) })
	}
	wg.Wait()
	return slices.Concat(found...)
}

// maxSuspects bounds how many suspects are tried alone. A message that names more is a list, not a diagnosis.
const maxSuspects = 6

// splitTrial divides a trial that did not pass. One fault that makes a pair "not ready" hides all the others, so the
// rest is always tried again.
func splitTrial(t trial, suspects []fault) []trial {
	if len(suspects) == 0 || len(suspects) > maxSuspects {
		half := len(t.Faults) / 2
		return []trial{t.with(t.Faults[:half]...), t.with(t.Faults[half:]...)}
	}
	return isolateSuspects(t, suspects)
}

// isolateSuspects returns a trial for each suspect, and one for the rest.
func isolateSuspects(t trial, suspects []fault) []trial {
	trials := []trial{t.with(without(t.Faults, suspects)...)}
	for _, f := range suspects {
		trials = append(trials, t.with(f))
	}
	return trials
}

// findCulprits returns the faults that do not pass by themselves.
func findCulprits(results []result) []fault {
	var faults []fault
	for _, r := range results {
		if r.Outcome != passed && len(r.Faults) == 1 {
			faults = append(faults, r.Faults[0])
		}
	}
	return faults
}

// screenValues removes the values with which a server is unusable by itself, and adds substitutes for them.
func (s search) screenValues(batch []fault) (usable []fault, unusableValues []result) {
	for range 2 { // the values, then their substitutes
		found := s.narrowDown(trial{Faults: batch, On: onLone})
		bad := findCulprits(found)
		usable = append(usable, without(batch, bad)...)
		for _, r := range found {
			if r.Outcome != passed && len(r.Faults) == 1 {
				unusableValues = append(unusableValues, r)
			}
		}
		batch = nil
		for _, f := range bad {
			if other, ok := s.substitute(f); ok {
				batch = append(batch, other)
			}
		}
	}
	return usable, unusableValues
}

// searchSettings tries a batch on both hosts, then on each. What did not pass on both hosts is tried alone from the
// start, so that it is searched for only once.
func (s search) searchSettings(batch []fault) []result {
	usable, found := s.screenValues(batch)
	both := s.narrowDown(trial{Faults: usable, On: onBoth})
	var next []trial
	for _, on := range []placement{onMirror, onPrimary} {
		next = append(next, isolateSuspects(trial{Faults: usable, On: on}, findCulprits(both))...)
	}
	return slices.Concat(found, both, s.narrowAll(next))
}
