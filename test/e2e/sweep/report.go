package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// maxDetail is how much of a result's detail a progress line shows, in bytes. The results file has all of it.
const maxDetail = 300

func (r result) progress() string {
	return strings.TrimSpace(fmt.Sprintf("%-9s %3.0fs  %s  %.*s", r.Outcome, r.Seconds, r.title(), maxDetail, r.Detail))
}

// logDir returns where the logs of a failed trial are saved.
func logDir(root string, t trial) string {
	return filepath.Join(root, fmt.Sprintf("%s-%s-%.4x", t.Faults[0].name(), t.On, sha256.Sum256([]byte(t.key()))))
}

// repeatCommand returns the command that runs a trial again.
func (o options) repeatCommand(t trial) string {
	return fmt.Sprintf("go run ./test/e2e/sweep -engine %s -slack %g -on %s -only '%s'", o.engine, o.slack, t.On, t.list())
}

// printOverview prints what the catalog offers.
func (c catalog) printOverview(out io.Writer) {
	swept, values, excluded := 0, 0, map[string]int{}
	for _, s := range c {
		if s.excluded != "" {
			excluded[s.excluded]++
			continue
		}
		swept++
		values += len(s.values())
	}
	_, _ = fmt.Fprintf(out, "Of %d settings, %d are swept, with %d values. Excluded:\n", len(c), swept, values)
	for _, reason := range slices.Sorted(maps.Keys(excluded)) {
		_, _ = fmt.Fprintf(out, "  %4d  %s\n", excluded[reason], reason)
	}
}

// printSummary prints the final results, and returns the number of failures.
func printSummary(out io.Writer, o options, results []result) int {
	printf := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	slices.SortFunc(results, func(a, b result) int {
		return cmp.Or(cmp.Compare(a.list(), b.list()), cmp.Compare(a.On, b.On))
	})
	byOutcome := map[outcome][]result{}
	tried := map[faultKind]map[fault]bool{kindSetting: {}, kindDirectory: {}, kindRequired: {}, kindDeferred: {}}
	var unusableValues []string
	for _, r := range results {
		byOutcome[r.Outcome] = append(byOutcome[r.Outcome], r)
		switch {
		case r.Outcome == unusable && len(r.Faults) == 1:
			unusableValues = append(unusableValues, r.list())
		case r.Outcome != unusable:
			for _, f := range r.Faults {
				tried[f.kind()][f] = true
			}
		}
	}
	unusableValues = slices.Compact(unusableValues)
	printf("\nUnusable even without an agent: %s\n\nNot ready, with the cause named:", strings.Join(unusableValues, " "))
	for _, r := range byOutcome[notReady] {
		printf("  %s", r.title())
	}
	for _, r := range byOutcome[failed] {
		printf("\nFAILED: %s\n  %s\n  repeat: %s", r.title(), r.Detail, o.repeatCommand(r.trial))
		if o.logs != "" {
			printf("  logs: %s", logDir(o.logs, r.trial))
		}
	}
	printf("\nTried on pairs: %d values of settings, %d faults of directories, %d faults of steps.",
		len(tried[kindSetting]), len(tried[kindDirectory]), len(tried[kindRequired])+len(tried[kindDeferred]))
	printf("%d values are unusable, %d trials were not ready and named the cause, %d failed.", len(unusableValues),
		len(byOutcome[notReady]), len(byOutcome[failed]))
	return len(byOutcome[failed])
}
