package report

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/internal/check"
)

func TestPageAdmitsGapsAndFailures(t *testing.T) {
	run := func(name string, seconds int, findings ...check.Finding) Record {
		return Record{Name: name, Commit: "abc", Seed: 7, Slack: 3, Result: check.Result{Findings: findings, Commits: 10, Lost: len(findings)},
			Figures: map[string]time.Duration{"downtime": time.Duration(seconds) * time.Second}}
	}
	page := Page{Columns: []string{"x", "y"}, Rows: []Row{
		{Name: "a", Text: "A crash.", Expected: "a failover", Limits: map[string]Limit{"downtime": {2 * time.Second, 4 * time.Second}}},
		{Name: "ab", Text: "A cut.", Columns: []string{"x"}},
	}}.Render([]Record{run("a.x", 5), run("a.x.2", 1, check.Finding{Class: check.Safety, Text: "planted"}), run("a.x", 2), run("ab.x", 1)})
	for _, want := range []string{
		"commit abc, seed 7, slack 3.",
		"| a | A crash.<br>Expected: a failover | **1 of 3 failed**; downtime 2.00 / 5.00 s (limit of the median 2 s) (limit 4 s **missed**); 1 of 30 commits lost | not measured |",
		"| ab | A cut. | 1 passed; downtime 1.00 s; 0 of 10 commits lost | |",
		"* a.x.2, seed 7: safety: planted",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
