package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// firstCatch returns the first trial that caught the mutant, ignoring informational suites.
func (r result) firstCatch() (trial, bool) {
	for _, t := range r.trials {
		if t.Verdict.isCaught() && findSuite(t.Suite).countsAsCatch() {
			return t, true
		}
	}
	return trial{}, false
}

// formatStatus returns a short label for the result.
func (r result) formatStatus() string {
	if r.err != nil {
		if n := len(r.trials); n > 0 && r.trials[n-1].Verdict == invalid {
			return "DOES NOT COMPILE"
		}
		return "COULD NOT BE TESTED"
	}
	if t, ok := r.firstCatch(); ok {
		return string(t.Verdict)
	}
	if slices.ContainsFunc(r.trials, func(t trial) bool { return t.Verdict == timedOut }) {
		return "TIMED OUT"
	}
	return "SURVIVED"
}

func (r result) formatLine(verbose bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-34s %-10s %s", r.mutant.name, r.mutant.rules, r.formatStatus())
	for _, t := range r.trials {
		if t.Verdict == unrelated {
			continue
		}
		fmt.Fprintf(&b, "  %s %s %.1f s", t.Suite, t.Verdict, t.CPU.Seconds())
		if verbose && t.Verdict != missed {
			fmt.Fprintf(&b, "\n        %s: %s", strings.Join(t.Args, " "), t.Detail)
		}
	}
	if r.err != nil {
		fmt.Fprintf(&b, "\n%v", r.err)
	}
	return b.String()
}

func printMutants(out io.Writer, all []mutant) {
	for _, m := range all {
		_, _ = fmt.Fprintf(out, "%-34s %-10s %s\n%47s%s\n", m.name, m.rules, m.edits[0].file, "", m.assumption)
	}
	_, _ = fmt.Fprintf(out, "%d mutants\n", len(all))
}

// formatCatches lists the suites that caught the mutant, with the CPU time of each.
func (r result) formatCatches() string {
	var by []string
	for _, t := range r.trials {
		if !t.Verdict.isCaught() {
			continue
		}
		how := fmt.Sprintf("%s %.1f s", t.Suite, t.CPU.Seconds())
		if t.Verdict != caught {
			how += " (" + string(t.Verdict) + ")"
		}
		by = append(by, how)
	}
	if _, ok := r.firstCatch(); !ok || r.err != nil {
		by = append([]string{r.formatStatus()}, by...)
	}
	return strings.Join(by, ", ")
}

// printResults prints the result of every mutant and returns the exit code.
func printResults(out io.Writer, all []result, spent time.Duration) int {
	uncaught := 0
	for _, r := range all {
		_, _ = fmt.Fprintf(out, "%-34s | %-10s | %s\n", r.mutant.name, r.mutant.rules, r.formatCatches())
		if _, ok := r.firstCatch(); !ok || r.err != nil {
			uncaught++
		}
	}
	_, _ = fmt.Fprintf(out, "%d mutants, %d not caught, in %v\n", len(all), uncaught, spent.Round(time.Second))
	return min(uncaught, 1)
}
