package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRemainingWork(t *testing.T) {
	o := options{engine: onPostgres, runs: 2, random: 3, draws: 3, seed: 7, soak: time.Minute}
	if err := errors.Join(o.selectRows("crash,host"), o.selectCombinations("reader@a dump@b")); err != nil {
		t.Fatal(err)
	}
	partial := results{
		Runs:  []result{{Row: "crash", Lost: 1}, {Row: "host-busy"}, {Row: randomRow}, {Row: soakRow}},
		Drawn: []drawResult{{States: "reader@a"}, {Seed: 8}},
	}
	for _, tt := range []struct {
		busy  bool
		saved results
		want  string
	}{
		{false, results{}, "[crash/1 host/1 crash/2 host/2] 0 [0 0 7 8 9] true"},
		{false, partial, "[host/1 crash/2 host/2] 1 [0 7 9] false"},
		{true, partial, "[crash/1 crash/2 host/2] 1 [0 7 9] false"},
	} {
		o.busy = tt.busy
		w := remainingWork(o, tt.saved)
		var runs []string
		var seeds []uint64
		for _, r := range w.runs {
			runs = append(runs, fmt.Sprintf("%s/%d", r.row.flag, r.number))
		}
		for _, d := range w.draws {
			seeds = append(seeds, d.Seed)
		}
		if got := fmt.Sprint(runs, w.firstRandom, seeds, w.soak); got != tt.want {
			t.Errorf("got %s, want %s", got, tt.want)
		}
	}
}

func TestResumeKeepsFailure(t *testing.T) {
	o := options{engine: onPostgres, runs: 1, slack: 1, json: filepath.Join(t.TempDir(), "results.json")}
	saved := results{Runs: []result{{Row: "crash", Lost: 1}}}
	if err := errors.Join(o.selectRows("crash"), saved.write(o.json)); err != nil {
		t.Fatal(err)
	}
	if err := measure(t.Context(), o); err == nil || !strings.Contains(err.Error(), "lost 1") {
		t.Errorf("got %v, want the lost row of the saved run", err)
	}
}

func TestResumeRefusesOtherOptions(t *testing.T) {
	saved := results{Runs: []result{{Row: soakRow}}, Seed: 7, Soak: time.Minute}
	for _, o := range []options{{engine: onMariaDB}, {profile: "fast"}, {programs: "old"}, {seed: 8}, {soak: time.Hour}} {
		o.engine = cmp.Or(o.engine, onPostgres)
		if saved.adoptOptions(o, 1) == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
	if err := saved.adoptOptions(options{engine: onPostgres}, 1); err != nil || saved.Seed != 7 {
		t.Errorf("got seed %d and error %v, want the saved seed", saved.Seed, err)
	}
}
