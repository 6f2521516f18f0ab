package main

import (
	_ "embed" // for the introduction
	"fmt"
	"slices"
	"strings"
	"time"
)

//go:embed page.md
var introduction string

func (rs *results) renderPage() string {
	var b strings.Builder
	b.WriteString(introduction)
	if len(rs.Runs) > 0 {
		fmt.Fprintf(&b, "\n## Conditions\n\n%s\n", rs.describeConditions())
	}
	if failures := rs.listFailures(); len(failures) > 0 {
		fmt.Fprintf(&b, "\n## Failures\n\n```text\n%s\n```\n", strings.Join(failures, "\n"))
	}
	for _, s := range listSections() {
		fmt.Fprintf(&b, "\n## %s\n\n| row | scenario | manual | auto | qnetd |\n|---|---|---|---|---|\n", s.title)
		for _, r := range s.rows {
			fmt.Fprintf(&b, "| %s | %s |", r.name, r.text)
			for _, m := range allModes {
				if slices.Contains(r.modes, m) {
					b.WriteString(" " + summarizeRuns(rs.selectRuns(r.name, m)))
				}
				b.WriteString(" |")
			}
			b.WriteString("\n")
		}
	}
	return b.String()
}

func (rs *results) describeConditions() string {
	var loads []float64
	parallel := 0
	for _, r := range rs.Runs {
		loads, parallel = append(loads, r.Load), max(parallel, r.Parallel)
	}
	return strings.TrimSpace(fmt.Sprintf(
		"%d runs on %s with seed %d, up to %d at a time, at a load average of %s.\n%s.\n%s",
		len(rs.Runs), rs.Runs[0].Began.Format(time.DateOnly), rs.Seed, parallel, formatRange("%.0f", loads), rs.Machine,
		rs.Note))
}

// summarizeRuns returns a cell of a table.
func summarizeRuns(runs []result) string {
	if len(runs) == 0 {
		return "not measured"
	}
	failed := 0
	for _, r := range runs {
		failed += min(1, len(r.Failures))
	}
	parts := []string{fmt.Sprintf("%d of %[1]d as expected", len(runs))}
	if failed > 0 {
		parts[0] = fmt.Sprintf("**%d of %d FAILED**", failed, len(runs))
	}
	figures := collectFigures(runs)
	for _, f := range []figure{decided, moved, noQuorum, bothQuorate, twoHolders, downtime, rowsWritten} {
		switch values := figures[f]; {
		case len(values) == 0:
		case f == rowsWritten:
			parts = append(parts, fmt.Sprintf("%s %s", f, formatRange("%.0f", values)))
		case f == twoHolders:
			parts = append(parts, fmt.Sprintf("**%s %s s**", f, formatRange("%.2f", values)))
		case f == noQuorum:
			parts = append(parts, fmt.Sprintf("%s %s s", f, formatRange("%.2f", values)))
		default:
			parts = append(parts, fmt.Sprintf("%s %s s", f, formatRange("%.1f", values)))
		}
	}
	return strings.Join(parts, "; ")
}

func formatRange(format string, values []float64) string {
	ends := []string{fmt.Sprintf(format, slices.Min(values)), fmt.Sprintf(format, slices.Max(values))}
	return strings.Join(slices.Compact(ends), " to ")
}
