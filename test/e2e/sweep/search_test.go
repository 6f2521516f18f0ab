//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

func testCatalog() catalog {
	c := catalog{
		{Name: "level", Choices: []string{"a", "b", "c", "d", "e", "f", "g"}},
		{Name: "path", Excluded: lab.ExcludedText},
		{Name: "memory", Min: "16", Max: "1000000", Current: "128"},
		{Name: "timeout", Min: "0", Max: "60", Current: "0"},
		{Name: "slave_parallel_threads", Min: "0", Max: "16383", Current: "4"},
	}
	for i := range 20 {
		c = append(c, lab.ServerSetting{Name: fmt.Sprint("flag", i), Choices: []string{"on", "off"}})
	}
	return c
}

func TestBatches(t *testing.T) {
	c := testCatalog()
	for _, size := range []int{1, 5, 1000} {
		batches := c.splitIntoBatches(1, size)
		for _, batch := range batches {
			names := map[string]bool{}
			for _, f := range batch {
				names[f.name()] = true
			}
			if len(batch) > size || len(names) != len(batch) {
				t.Errorf("size %d: batch %v is too large or has a setting twice", size, batch)
			}
		}
		all := slices.Sorted(slices.Values(slices.Concat(batches...)))
		if got, want := len(slices.Compact(all)), 7+2+3+2+40; got != want {
			t.Errorf("size %d: got %d different values, want %d", size, got, want)
		}
		for _, f := range []fault{"timeout=1", "memory=1000000", "slave_parallel_threads=64"} {
			if !slices.Contains(all, f) {
				t.Errorf("size %d: %s is missing", size, f)
			}
		}
	}
	if !reflect.DeepEqual(c.splitIntoBatches(1, 5), c.splitIntoBatches(1, 5)) || reflect.DeepEqual(c.splitIntoBatches(1, 5), c.splitIntoBatches(2, 5)) {
		t.Error("the batches must depend on the seed, and on nothing else")
	}
}

// fakeTry has a fault of each sort. Whatever it does not mention passes.
func fakeTry(t trial) result {
	has := func(f fault) bool { return slices.Contains(t.Faults, f) }
	r := result{trial: t, Outcome: passed}
	switch {
	case has("memory=1000000"):
		r.Outcome = unusable
	case t.On == onLone:
	case has("named=1"): // hides everything below
		r.Outcome, r.Suspects = notReady, []fault{"named=1"}
	case has("bad=1") && t.On.includes(1), has("left=1") && has("right=1"):
		r.Outcome = failed
	}
	return r
}

func fillers(n int) []fault {
	var faults []fault
	for i := range n {
		faults = append(faults, fault(fmt.Sprintf("filler%d=1", i)))
	}
	return faults
}

func notPassed(results []result) []string {
	var list []string
	for _, r := range results {
		if r.Outcome != passed {
			list = append(list, string(r.Outcome)+": "+r.key())
		}
	}
	slices.Sort(list)
	return list
}

func TestSearchFindsHiddenFailure(t *testing.T) {
	batch := slices.Concat(fillers(40), []fault{"named=1", "memory=1000000", "bad=1"})
	var onPairs atomic.Int32
	results := search{substitute: testCatalog().substitute, try: func(t trial) result {
		if t.On != onLone {
			onPairs.Add(1)
		}
		return fakeTry(t)
	}}.searchSettings(batch)

	want := []string{
		"failed: both bad=1", "failed: mirror bad=1", "not ready: both named=1", "not ready: mirror named=1",
		"not ready: primary named=1", "unusable: lone memory=1000000",
	}
	if got := notPassed(results); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, on := range []placement{onBoth, onMirror, onPrimary} {
		for _, f := range append(fillers(40), "memory=512") {
			if !slices.ContainsFunc(results, func(r result) bool {
				return r.On == on && r.Outcome == passed && slices.Contains(r.Faults, f)
			}) {
				t.Errorf("%s has not passed on %s", f, on)
			}
		}
	}
	if got := onPairs.Load(); got > 21 {
		t.Errorf("got %d trials on pairs, want at most 21: one bisection, not three", got)
	}
}

func TestSearchKeepsFailureOfCombination(t *testing.T) {
	batch := slices.Concat([]fault{"left=1", "right=1"}, fillers(6))
	got := notPassed(search{try: fakeTry}.narrowDown(trial{Faults: batch, On: onBoth}))
	if want := []string{"failed: both left=1;right=1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNotReadyPartDoesNotExplainFailure(t *testing.T) {
	try := func(t trial) result {
		if len(t.Faults) == 2 {
			return result{trial: t, Outcome: failed}
		}
		return fakeTry(t)
	}
	got := notPassed(search{try: try}.narrowDown(trial{Faults: []fault{"a=1", "named=1"}, On: onBoth}))
	if want := []string{"failed: both a=1;named=1", "not ready: both named=1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestResume(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results.jsonl")
	run := func(retryFailed bool, try func(trial) result) (ran int32, bad []string) {
		store, err := report.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		s := &sweep{options: options{retryFailed: retryFailed}, store: store, began: time.Now()}
		var count atomic.Int32
		results := search{try: func(one trial) result {
			r, err := s.getOrRun(one, func(one trial) result { count.Add(1); return try(one) })
			if err != nil {
				t.Error(err)
			}
			return r
		}}.narrowDown(trial{Faults: append(fillers(7), "bad=1"), On: onBoth})
		return count.Load(), notPassed(results)
	}
	repaired := func(one trial) result { return result{trial: one, Outcome: passed} }

	if ran, bad := run(false, fakeTry); ran != 7 || len(bad) != 1 {
		t.Fatalf("first run: got %d trials and %q, want 7 and one failure", ran, bad)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, info.Size()-10); err != nil {
		t.Fatal(err)
	}
	if ran, bad := run(false, fakeTry); ran != 1 || len(bad) != 1 {
		t.Errorf("after a torn line: got %d trials and %q, want 1 and one failure", ran, bad)
	}
	if ran, bad := run(false, repaired); ran != 0 || len(bad) != 1 {
		t.Errorf("resumed: got %d trials and %q, want none and the recorded failure", ran, bad)
	}
	if ran, bad := run(true, repaired); ran != 1 || len(bad) != 0 {
		t.Errorf("retried: got %d trials and %q, want 1 and no failure", ran, bad)
	}
	if ran, bad := run(false, fakeTry); ran != 0 || len(bad) != 0 {
		t.Errorf("resumed after the retry: got %d trials and %q, want neither", ran, bad)
	}
}

func TestRepeatedTrialIsTheSame(t *testing.T) {
	want := trial{Faults: []fault{"a=repeatable read", "b=", "c=x=on,y=on"}, On: onMirror}
	if got, err := parseTrial(want.list(), "mirror"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for _, list := range []string{"a", "disk:a=full", "a=1;dir:state=full"} {
		if _, err := parseTrial(list, "both"); err == nil {
			t.Errorf("%q was accepted", list)
		}
	}
}

func TestPlanStepTrials(t *testing.T) {
	files := []string{"promote_a.required", "promote_b.deferred", "release_c.required", "handover_d.required"}
	trials, err := planStepTrials(files)
	var got []string
	for _, one := range trials {
		got = append(got, one.list())
	}
	want := []string{
		"required:promote_a=fail", "required:promote_a=once", "deferred:promote_b=fail", "deferred:promote_b=hang",
		"required:release_c=fail", "required:release_c=once", "required:handover_d=fail", "required:handover_d=once",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := planStepTrials(files[:3]); err == nil {
		t.Error("a path without steps was accepted")
	}
}
