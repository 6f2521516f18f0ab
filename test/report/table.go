package report

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// TableVariable is the environment variable in which a job names the file for [SaveTable].
const TableVariable = "WITNESSD_TABLE"

// SaveTable hands a suite's Markdown to its job, for docs/reference/results.md. The text states the number of runs; the
// job adds commit, command and hardware. Outside a job it does nothing.
func SaveTable(markdown string) error {
	if path := os.Getenv(TableVariable); path != "" {
		return os.WriteFile(path, []byte(markdown), 0o644)
	}
	return nil
}

// Select returns the records of a row in a column.
func Select(records []Record, row, column string) []Record {
	return slices.DeleteFunc(slices.Clone(records), func(r Record) bool {
		return !strings.HasPrefix(r.Name+".", row+"."+column+".")
	})
}

// CollectFigures returns the values of each figure in ascending order.
func CollectFigures(records []Record) map[string][]time.Duration {
	all := map[string][]time.Duration{}
	for _, r := range records {
		for name, value := range r.Figures {
			all[name] = append(all[name], value)
			slices.Sort(all[name])
		}
	}
	return all
}

// FormatRow returns one line of a Markdown table.
func FormatRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// FormatHeader returns the first two lines of a Markdown table.
func FormatHeader(cells ...string) string {
	return FormatRow(cells...) + strings.Repeat("|---", len(cells)) + "|\n"
}

// FormatFailures returns a paragraph with the names of the runs that did not pass, if there are any.
func FormatFailures(records []Record) string {
	var names []string
	for _, r := range records {
		if r.Err() != nil {
			names = append(names, r.Name)
		}
	}
	if slices.Sort(names); names == nil {
		return ""
	}
	return fmt.Sprintf("\n**Runs that did not pass: %d** (%s).\n", len(names), strings.Join(slices.Compact(names), ", "))
}

// Summarize returns the verdicts and figures of some runs in one line.
func Summarize(runs ...Record) string {
	verdicts, lost, commits := map[Verdict]int{}, 0, 0
	for _, r := range runs {
		verdicts[VerdictOf(r)]++
		lost, commits = lost+r.Lost, commits+r.Commits
	}
	text := fmt.Sprintf("%d passed", len(runs))
	if worst := VerdictOf(runs...); len(runs) == 0 {
		return "not measured"
	} else if worst != Passed {
		text = fmt.Sprintf("**%d of %d %v**", verdicts[worst], len(runs), worst)
	}
	figures := CollectFigures(runs)
	for _, name := range slices.Sorted(maps.Keys(figures)) {
		median, longest := figures[name][len(figures[name])/2], slices.Max(figures[name])
		if text += fmt.Sprintf("; %s %.2f", name, median.Seconds()); len(figures[name]) > 1 {
			text += fmt.Sprintf(" / %.2f", longest.Seconds())
		}
		text += " s"
	}
	if commits > 0 {
		text += fmt.Sprintf("; %d of %d commits lost", lost, commits)
	}
	return text
}
