package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/e2e/corosync/internal/timeline"
)

func TestJudgeOverlaps(t *testing.T) {
	for _, c := range []struct {
		rule           overlap
		mode           mode
		overlaps, want int
	}{
		{overlapNever, auto, 0, 0}, {overlapNever, auto, 1, 1},
		{overlapWithStock, stock, 1, 0}, {overlapWithStock, stock, 0, 1}, {overlapWithStock, auto, 1, 1},
		{overlapWithAuto, auto, 1, 0}, {overlapWithAuto, auto, 0, 0}, {overlapWithAuto, manual, 1, 1},
	} {
		if got := judgeOverlaps(c.rule, c.mode, make([]timeline.Span, c.overlaps)); len(got) != c.want {
			t.Errorf("%+v: got the failures %q", c, got)
		}
	}
}

func TestResumeKeepsFailures(t *testing.T) {
	o := options{rows: listRandomRows(), random: 3, seed: 7, results: filepath.Join(t.TempDir(), "results.json")}
	first := results{Seed: 7, Runs: []result{{runID: runID{randomRow, manual, 1}, Failures: []string{"planted"}}}}
	if err := first.save(o.results); err != nil {
		t.Fatal(err)
	}
	saved, err := loadResults(o)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(saved.planJobs(o)), "[random.auto.2 random.manual.3]"; got != want {
		t.Errorf("got the jobs %s, want %s", got, want)
	}
	for _, want := range []string{"random.manual.1: planted", "| **1 of 1 FAILED** | not measured | |"} {
		if !strings.Contains(saved.renderPage(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	o.seed++
	if _, err := loadResults(o); err == nil {
		t.Error("results of another seed were accepted")
	}
}

func TestComparisonWithQnetd(t *testing.T) {
	for ours, want := range map[[comparedRuns]float64]int{{8, 12.5, 8.5, 6, 9}: 0, {6, 9.5, 10, 6, 10}: 1, {6, 13.5, 6, 6, 6}: 1} {
		var rs results
		for m, times := range map[mode][comparedRuns]float64{auto: ours, stock: {12, 6, 8, 7, 9}} {
			for n, seconds := range times {
				rs.Runs = append(rs.Runs, result{runID: runID{"node-lost", m, n}, Figures: map[figure]float64{decided: seconds}})
			}
		}
		if got := rs.listFailures(); len(got) != want {
			t.Errorf("%v: got %q, want %d failures", ours, got, want)
		}
	}
}
