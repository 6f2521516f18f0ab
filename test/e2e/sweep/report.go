//go:build linux

package main

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/report"
)

// logDir returns where the logs of a failed trial are saved.
func logDir(root string, t trial) string {
	return filepath.Join(root, fmt.Sprintf("%s-%s-%.4x", t.Faults[0].name(), t.On, sha256.Sum256([]byte(t.key()))))
}

// printOverview prints what the catalog offers.
func (c catalog) printOverview() {
	swept, values, excluded := 0, 0, map[string]int{}
	for _, s := range c {
		if s.Excluded != "" {
			excluded[s.Excluded]++
			continue
		}
		swept++
		values += len(s.Extremes())
	}
	fmt.Printf("Of %d settings, %d are swept, with %d values. Excluded:\n", len(c), swept, values)
	for _, reason := range slices.Sorted(maps.Keys(excluded)) {
		fmt.Printf("  %4d  %s\n", excluded[reason], reason)
	}
}

// printSummary prints the final results, and returns their verdict.
func printSummary(o options, results []result) report.Verdict {
	var records []report.Record
	lists, tried := map[outcome][]string{}, map[fault]bool{}
	for _, r := range results {
		if r.Outcome != unusable {
			r.judgeExpectation(o.engine, expectedNotReady)
			records = append(records, report.Record{Result: r.Result})
			for _, f := range r.Faults {
				tried[f] = true
			}
		}
		if lists[r.Outcome] = append(lists[r.Outcome], r.title()); r.Err() == nil {
			continue
		}
		logf("\n%s\n%v\n  the pair reports: %s", r.title(), r.Err(), r.Detail)
		logf("  repeat: go run ./test/e2e/sweep -engine %s -slack %g -on %s -only '%s'", o.engine, o.slack, r.On, r.list())
		if o.logs != "" && r.Outcome == failed {
			logf("  logs: %s", logDir(o.logs, r.trial))
		}
	}
	for _, kind := range []outcome{unusable, notReady, failed} {
		slices.Sort(lists[kind])
		logf("\n%d %s: %s", len(lists[kind]), kind, strings.Join(lists[kind], ", "))
	}
	verdict := report.VerdictOf(records...)
	logf("\n%s, seed %d, slack %g, %d faults tried: %v", o.engine, o.seed, o.slack, len(tried), verdict)
	return verdict
}
