package report

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/check"
)

func TestTablesAdmitGapsAndFailures(t *testing.T) {
	run := func(name string, seconds int, findings ...check.Finding) Record {
		return Record{Name: name, Result: check.Result{Findings: findings, Commits: 10, Lost: len(findings)},
			Figures: map[string]time.Duration{"downtime": time.Duration(seconds) * time.Second}}
	}
	runs := []Record{run("a.x", 5), run("a.x.2", 1, check.Finding{Class: check.Safety}), run("a.x", 2), run("ab.x", 1)}
	for want, got := range map[string]string{
		"**1 of 3 failed**; downtime 2.00 / 5.00 s; 1 of 30 commits lost": Summarize(Select(runs, "a", "x")...),
		"1 passed; downtime 1.00 s; 0 of 10 commits lost":                 Summarize(Select(runs, "ab", "x")...),
		"not measured": Summarize(Select(runs, "a", "y")...),
		"\n**Runs that did not pass: 1** (a.x.2).\n": FormatFailures(runs),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
