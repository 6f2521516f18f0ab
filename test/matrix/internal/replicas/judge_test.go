package replicas

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// commitsOf returns one commit a second, from the host that each letter names.
func commitsOf(hosts string) (list []fleet.Answer) {
	for i, h := range hosts {
		list = append(list, fleet.Answer{Host: string(h), Primary: true, At: time.Unix(int64(i), 0)})
	}
	return list
}

func TestCountOutOfTurn(t *testing.T) {
	for _, c := range []struct {
		commits, primaries string
		want               int
	}{{"aabb", "ab", 0}, {"aass", "abs", 0}, {"abba", "aba", 0}, {"asas", "as", 1}, {"acca", "ab", 2}, {"ababa", "aba", 1}} {
		if got := countOutOfTurn(commitsOf(c.commits), strings.Split(c.primaries, "")); got != c.want {
			t.Errorf("commits %s, primaries %s: got %d, want %d", c.commits, c.primaries, got, c.want)
		}
	}
}

func TestLossMustBeAllowedAndReported(t *testing.T) {
	allowed, exact := lossRule{allowed: true}, lossRule{allowed: true, exact: true}
	for name, c := range map[string]struct {
		rule        lossRule
		host, cause string
		ok          bool
	}{
		"not allowed":      {lossRule{}, "a", "3 commits", false},
		"equal":            {exact, "a", "3 commits", true},
		"not equal":        {exact, "a", "4 commits", false},
		"one in flight":    {allowed, "a", "4 commits", true},
		"understated":      {allowed, "a", "2 commits", false},
		"overstated":       {allowed, "a", "300 commits", false},
		"no figure":        {allowed, "a", "some commits", false},
		"another host":     {allowed, "b", "3 commits", false},
		"beyond the limit": {lossRule{allowed: true, limit: time.Second}, "a", "3 commits", false},
	} {
		_, problems := c.rule.judge(commitsOf("aaa"), []*witnessv1.Event{{Kind: commitsSaved, Host: c.host, Cause: c.cause}})
		if (len(problems) == 0) != c.ok {
			t.Errorf("%s: got %q, want a pass: %t", name, problems, c.ok)
		}
	}
}

func TestResumingHidesNoFailure(t *testing.T) {
	o := options{engine: "postgres", runs: 1, json: filepath.Join(t.TempDir(), "results.json")}
	saved := []result{{
		runID:   runID{Engine: "postgres", Row: "spare", Number: 1},
		Figures: []figure{{Name: "pause", Value: 2 * time.Second, Limit: time.Second}},
	}}
	if err := writeResults(o.json, saved); err != nil {
		t.Fatal(err)
	}
	for slack, want := range map[int]bool{1: false, 3: true} {
		o.slack = slack
		if err := measure(t.Context(), o, []row{{name: "spare"}}); (err == nil) != want {
			t.Errorf("slack %d: got %v, want a pass: %t", slack, err, want)
		}
	}
	page := renderPage(saved, "On a busy machine.")
	for _, want := range []string{
		"On a busy machine.", "| **1 of 1 failed** | not measured |", "| pause (limit 1 s) | 2.00 s |", "## Failed runs",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
