package main

import (
	_ "embed" // for measured.md
	"fmt"
	"slices"
	"strings"
	"time"
)

// The closing sections of the pages, which explain the figures.
var (
	//go:embed measured.md
	measured string
	//go:embed measured-mariadb.md
	measuredMariaDB string
)

// renderPage renders a manual page from the results and the table of rows alone.
func renderPage(all results) string {
	title, target, servers, end := "Failure matrix", "matrix", "PostgreSQL", measured
	if all.engine() == onMariaDB {
		title, target, servers, end = "Failure matrix of MariaDB", "matrix-mariadb", "MariaDB", leftOut()+measuredMariaDB
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\n<!-- written by `make %s`; edit test/matrix, not this file -->\n\n", title, target)
	first, newest := dateRange(all)
	if first != newest {
		first += " to " + newest
	}
	fmt.Fprintf(&b, "What happens to a pair of %s servers in each fault. Measured %s, in %d runs on a machine with %d "+
		"cores\nand an fsync time of %.1f ms. Timing is the default unless a row names a profile. Times are in seconds: "+
		"median / longest.\n\n", servers, first, len(all.Runs), all.Machine.Cores, all.Machine.FsyncMS)
	if all.Note != "" {
		b.WriteString(all.Note + "\n\n")
	}
	b.WriteString(tableOf(all))
	b.WriteString(unmeasuredList(all))
	b.WriteString(failureList(all))
	b.WriteString(drawnList(all))
	b.WriteString(end)
	return b.String()
}

// leftOut lists the rows that do not apply to MariaDB.
func leftOut() string {
	var b strings.Builder
	b.WriteString("\nRows that do not apply to MariaDB:\n\n")
	for _, r := range allRows(onMariaDB) {
		if r.unfit != "" {
			fmt.Fprintf(&b, "* %s: %s\n", r.flag, r.unfit)
		}
	}
	return b.String()
}

func dateRange(all results) (first, newest string) {
	at := func(r result) time.Time { return r.At }
	var list []time.Time
	for _, r := range all.Runs {
		list = append(list, at(r))
	}
	if len(list) == 0 {
		return "-", "-"
	}
	return slices.MinFunc(list, time.Time.Compare).Format(time.DateOnly),
		slices.MaxFunc(list, time.Time.Compare).Format(time.DateOnly)
}

const tableHead = "| row | fault | expected behavior | runs | write downtime | limit of median | " +
	"for multi-host clients | lost rows | split-brain rows | armed again after | as expected |\n" +
	"|---|---|---|---:|---:|---:|---:|---:|---:|---:|---|\n"

// tableOf renders one line for each row that was run.
func tableOf(all results) string {
	var b strings.Builder
	b.WriteString(tableHead)
	for _, r := range renderedRows(all.engine()) {
		runs := all.forRow(r.flag)
		if len(runs) == 0 {
			continue
		}
		lost, twice, wrong := 0, 0, 0
		for _, x := range runs {
			lost += x.Lost
			twice += x.Twice
			if len(x.Wrong)+len(x.Broken) > 0 {
				wrong++
			}
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %d | %s | %s | %s | %d | %d | %s | %s |\n", r.flag, r.name, r.decision.describe(),
			len(runs), formatSpread(collectValues(runs, outageOf)), r.downtimeLimitCell(runs),
			formatSpread(collectValues(runs, func(x result) int64 { return x.Users })),
			lost, twice, r.redundancyCell(runs), asDocumented(wrong, len(runs)))
	}
	return b.String()
}

// describe returns the expected behavior, with a note if downtime is counted differently.
func (d decision) describe() string {
	if d.service == stops {
		return d.text + " (downtime counts from the repair)"
	}
	return d.text
}

// downtimeLimitCell marks a missed limit. Unlike the exit code, it allows no slack, not even for a single run.
func (r row) downtimeLimitCell(runs []result) string {
	outages := collectValues(runs, outageOf)
	switch {
	case r.limit == 0:
		return "-"
	case median(outages) > r.limit.Milliseconds():
		return fmt.Sprintf("%.1f **missed**", r.limit.Seconds())
	case r.most > 0 && slices.Max(outages) > r.most.Milliseconds():
		return fmt.Sprintf("%.1f; maximum of %.1f **missed**", r.limit.Seconds(), r.most.Seconds())
	}
	return fmt.Sprintf("%.1f", r.limit.Seconds())
}

func (r row) redundancyCell(runs []result) string {
	times := collectValues(runs, redundancyOf)
	switch {
	case slices.ContainsFunc(runs, func(x result) bool { return x.missedRearm(1) }):
		return fmt.Sprintf("%s; limit of %.0f **missed**", formatSpread(times), redundancyLimit.Seconds())
	case r.back > 0 && median(times) > r.back.Milliseconds():
		return fmt.Sprintf("%s; limit of %.0f **missed**", formatSpread(times), r.back.Seconds())
	}
	return formatSpread(times)
}

func asDocumented(wrong, runs int) string {
	if wrong == 0 {
		return "yes"
	}
	return fmt.Sprintf("**no, in %d of %d**", wrong, runs)
}

// formatSpread formats the median and maximum in seconds; -1 means never.
func formatSpread(list []int64) string {
	if len(list) == 0 {
		return "-"
	}
	if len(list) == 1 {
		return formatSeconds(list[0])
	}
	m := median(list)
	text := fmt.Sprintf("%s / %s", formatSeconds(m), formatSeconds(list[len(list)-1]))
	if list[0] < 0 {
		text += ", or never"
	}
	return text
}

func formatSeconds(ms int64) string {
	if ms < 0 {
		return "never"
	}
	return fmt.Sprintf("%.2f", float64(ms)/1000)
}

// unmeasuredList names the rows without a result, so that a gap is not mistaken for a pass.
func unmeasuredList(all results) string {
	var names []string
	for _, r := range renderedRows(all.engine()) {
		if name, busy := strings.CutSuffix(r.flag, "-busy"); busy && !slices.Contains(strings.Split(busyRows, ","), name) {
			continue // measured only on request
		}
		if r.unfit == "" && len(all.forRow(r.flag)) == 0 {
			names = append(names, r.flag)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "\n**Not measured:** " + strings.Join(names, ", ") + ".\n"
}

// failureList describes each run that did not behave as expected.
func failureList(all results) string {
	var b strings.Builder
	for _, r := range all.Runs {
		name := r.Row
		if r.Faults != "" {
			name = fmt.Sprintf("%s, seed %d", r.Faults, r.Seed)
		}
		b.WriteString(failureItem(name, slices.Concat(r.Wrong, r.Broken)))
	}
	for _, d := range all.Drawn {
		b.WriteString(failureItem(d.States, d.Broken))
	}
	if b.Len() == 0 {
		return ""
	}
	return "\n## Failed runs\n\n" + b.String()
}

func failureItem(name string, problems []string) string {
	if len(problems) == 0 {
		return ""
	}
	return fmt.Sprintf("* %s: %s\n", name, strings.ReplaceAll(strings.Join(problems, "; "), "\n", " "))
}

// drawnList summarizes the combinations.
func drawnList(all results) string {
	if len(all.Drawn) == 0 {
		return ""
	}
	return "\n## Combinations of settings and states\n\nEach pair gets a combination of settings and earlier faults, " +
		"and then loses its primary's host.\n" + summarizeDraws(all.Drawn) + ".\n"
}
