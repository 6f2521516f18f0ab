package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

const (
	comparedRuns   = 5
	comparedMargin = 1.0 // seconds
)

// runID identifies a run.
type runID struct {
	Row    string
	Mode   mode
	Number int // from 1
}

func (id runID) String() string { return fmt.Sprintf("%s.%s.%d", id.Row, id.Mode, id.Number) }

// job is a run that has no result yet.
type job struct {
	runID
	row row
}

// result is the outcome of a run, and its conditions.
type result struct {
	runID
	Began    time.Time
	Figures  map[figure]float64 `json:",omitempty"`
	Failures []string           `json:",omitempty"`
	Load     float64            // the machine's load average over the minute before the run ended
	Parallel int
}

// results is the file from which the matrix resumes.
type results struct {
	Seed    uint64
	Machine string // its hardware and packages
	Note    string
	Runs    []result
}

// loadResults reads the file, if there is one.
func loadResults(o options) (*results, error) {
	saved := &results{Seed: o.seed}
	text, err := os.ReadFile(o.results)
	if err == nil {
		err = json.Unmarshal(text, saved)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", o.results, err)
	}
	if saved.Seed != o.seed {
		return nil, fmt.Errorf("%s has results of -seed %d; pass that, or name another file", o.results, saved.Seed)
	}
	saved.Note = cmp.Or(o.note, saved.Note)
	return saved, nil
}

func (rs *results) save(path string) error {
	text, err := json.MarshalIndent(rs, "", " ")
	if err != nil || path == "" {
		return err
	}
	if err := os.WriteFile(path+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// planJobs returns the runs that have no result, first runs first. A failed run is a result and is not repeated.
func (rs *results) planJobs(o options) (jobs []job) {
	for _, r := range o.rows {
		for i, m := range r.modes {
			first, last, step := 1, o.runs, 1
			if r.compared {
				last = max(last, comparedRuns)
			} else if r.name == randomRow { // the modes take turns
				first, last, step = i+1, o.random, len(r.modes)
			}
			for n := first; n <= last; n += step {
				id := runID{r.name, m, n}
				wanted := (o.mode == "" || mode(o.mode) == m) && (o.number == 0 || o.number == n)
				if wanted && !slices.ContainsFunc(rs.Runs, func(done result) bool { return done.runID == id }) {
					jobs = append(jobs, job{id, r})
				}
			}
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return a.Number - b.Number })
	return jobs
}

func (rs *results) selectRuns(name string, m mode) []result {
	return slices.DeleteFunc(slices.Clone(rs.Runs), func(r result) bool { return r.Row != name || r.Mode != m })
}

// collectFigures returns the values of each figure in ascending order.
func collectFigures(runs []result) map[figure][]float64 {
	all := map[figure][]float64{}
	for _, r := range runs {
		for f, value := range r.Figures {
			all[f] = append(all[f], value)
			slices.Sort(all[f])
		}
	}
	return all
}

// listFailures returns the failures of all runs, and of the comparisons with qnetd.
func (rs *results) listFailures() (failures []string) {
	for _, r := range rs.Runs {
		for _, text := range r.Failures {
			failures = append(failures, fmt.Sprintf("%s: %s", r.runID, text))
		}
	}
	for _, s := range listSections() {
		for _, r := range s.rows {
			for _, m := range witnessModes {
				if r.compared && rs.isSlowerThanStock(r.name, m) {
					failures = append(failures, fmt.Sprintf("%s.%s: over %v s slower than qnetd", r.name, m, comparedMargin))
				}
			}
		}
	}
	return failures
}

// isSlowerThanStock compares the median decisions of a row, and the slowest ones.
func (rs *results) isSlowerThanStock(name string, m mode) bool {
	ours, theirs := collectFigures(rs.selectRuns(name, m))[decided], collectFigures(rs.selectRuns(name, stock))[decided]
	if min(len(ours), len(theirs)) < comparedRuns {
		return false // corosync's own time varies by most of the margin
	}
	return max(ours[len(ours)/2]-theirs[len(theirs)/2], slices.Max(ours)-slices.Max(theirs)) > comparedMargin
}
