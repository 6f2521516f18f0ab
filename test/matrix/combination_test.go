package main

import (
	"strings"
	"testing"
)

func TestCombine(t *testing.T) {
	all := allStates()
	met := map[string]int{}
	for seed := range uint64(2000) {
		c := drawCombination(seed, all)
		if again := drawCombination(seed, all); again.String() != c.String() {
			t.Fatalf("seed %d gives %s, then %s", seed, c, again)
		}
		read, err := parseCombination(c.String(), all)
		if err != nil || read.String() != c.String() {
			t.Fatalf("%s is read as %s: %v", c, read, err)
		}
		about := map[string]bool{}
		for i, p := range c {
			if i > 0 && c[i-1].state.when > p.state.when {
				t.Errorf("%s: %s comes too late", c, p.state.flag)
			}
			if about[p.state.exclusionGroup()] {
				t.Errorf("%s has two states of kind %s", c, p.state.exclusionGroup())
			}
			about[p.state.exclusionGroup()] = true
			met[p.state.flag]++
		}
	}
	for _, s := range all {
		if met[s.flag] == 0 {
			t.Errorf("%s is never drawn", s.flag)
		}
		if strings.ContainsAny(s.flag, "@, ") || (s.apply == nil) == (s.made == nil) && s.when != made {
			t.Errorf("%s cannot be applied or named", s.flag)
		}
	}
}

func TestKnown(t *testing.T) {
	for _, k := range known {
		if c, err := parseCombination(k.states, allStates()); err != nil || c.String() != k.states {
			t.Errorf("%s: %s is read as %s: %v", k.name, k.states, c, err)
		}
	}
}

func TestExplainsReasons(t *testing.T) {
	all := allStates()
	for _, c := range []struct {
		states, words string
		want          bool
	}{
		{"max_connections=300@b", "replay is paused: max_connections is lower than the primary's", true},
		{"max_connections=300@b", "the mirror does not follow", false},
		{"target-name@a", "recovery_target_name is set", false}, // it must have no effect on a mirror
		{"target-name@a,huge-pages@a", "the server needs huge_pages", true},
	} {
		states, err := parseCombination(c.states, all)
		if err != nil {
			t.Fatal(err)
		}
		if got := states.explainsReasons(c.words); got != c.want {
			t.Errorf("%s excuses %q: %v", c.states, c.words, got)
		}
	}
}

// TestKept checks that a pair that was never ready passes only if it reports why, and that an inconclusive draw
// fails.
func TestKept(t *testing.T) {
	all := results{Drawn: []drawResult{{States: "a", Ready: true, Served: 3000}, {States: "b", Words: "max_connections"}}}
	if err := checkResults(all, 1); err != nil || !strings.Contains(summarizeDraws(all.Drawn), "accurate for 2 of 2") {
		t.Errorf("%v, summary %q", err, summarizeDraws(all.Drawn))
	}
	all.Drawn = append(all.Drawn, drawResult{States: "c", Ready: true, Broken: []string{"rows are missing"}})
	if err := checkResults(all, 1); err == nil || !strings.Contains(err.Error(), "c: rows are missing") ||
		!strings.Contains(summarizeDraws(all.Drawn), "accurate for 2 of 3") {
		t.Errorf("%v, summary %q", err, summarizeDraws(all.Drawn))
	}
}
