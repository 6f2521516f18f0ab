package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Page is a failure matrix of the manual.
type Page struct {
	Head, Foot string   // Markdown; Head begins with the title
	Columns    []string // engines or policies
	Rows       []Row
}

// Row is a scenario. Its records are named ROW.COLUMN, which a dot and any text may follow.
type Row struct {
	Section              string // the title of its table; empty: that of the previous row
	Name, Text, Expected string
	Columns              []string         // those that it applies to; nil: all
	Limits               map[string]Limit // by the name of the figure
}

// Limit bounds a figure over all runs of a row; 0 is no bound. The page allows no slack.
type Limit struct{ Median, Longest time.Duration }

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

// Render returns the page. It lists every finding, also of records that belong to no row.
func (p Page) Render(records []Record) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n%s\n", p.Head, describeRuns(records))
	for i, row := range p.Rows {
		if i == 0 || row.Section != "" {
			fmt.Fprintf(&b, "\n## %s\n\n| row | scenario | %s |\n|---|---|%s\n", cmp.Or(row.Section, "Results"),
				strings.Join(p.Columns, " | "), strings.Repeat("---|", len(p.Columns)))
		}
		if row.Expected != "" {
			row.Text += "<br>Expected: " + row.Expected
		}
		fmt.Fprintf(&b, "| %s | %s |", row.Name, row.Text)
		for _, column := range p.Columns {
			if row.Columns == nil || slices.Contains(row.Columns, column) {
				b.WriteString(" " + Summarize(Select(records, row.Name, column), row.Limits))
			}
			b.WriteString(" |")
		}
		b.WriteString("\n")
	}
	heading := "\n## Runs that did not pass\n\n"
	for _, r := range records {
		if err := r.Err(); err != nil {
			fmt.Fprintf(&b, "%s* %s, seed %d: %s\n", heading, r.Name, r.Seed, strings.ReplaceAll(err.Error(), "\n", "; "))
			heading = ""
		}
	}
	return b.String() + p.Foot
}

func describeRuns(records []Record) string {
	if len(records) == 0 {
		return "Nothing is measured."
	}
	return fmt.Sprintf("%d runs on %s: commit %s, seed %s, slack %s.\nOf two times, the first is the median and the "+
		"second the longest.", len(records),
		formatRange(records, func(r Record) string { return r.At.Format(time.DateOnly) }),
		formatRange(records, func(r Record) string { return r.Commit }),
		formatRange(records, func(r Record) uint64 { return r.Seed }),
		formatRange(records, func(r Record) int { return max(1, r.Slack) }))
}

func formatRange[T cmp.Ordered](records []Record, field func(Record) T) string {
	low, high := field(records[0]), field(records[0])
	for _, r := range records {
		low, high = min(low, field(r)), max(high, field(r))
	}
	return strings.Join(slices.Compact([]string{fmt.Sprint(low), fmt.Sprint(high)}), " to ")
}

// Summarize returns the verdicts and figures of some runs in one line.
func Summarize(runs []Record, limits map[string]Limit) string {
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
		text += " s" + formatLimit("limit of the median", median, limits[name].Median) +
			formatLimit("limit", longest, limits[name].Longest)
	}
	if commits > 0 {
		text += fmt.Sprintf("; %d of %d commits lost", lost, commits)
	}
	return text
}

func formatLimit(name string, value, limit time.Duration) string {
	switch {
	case limit == 0:
		return ""
	case value > limit:
		return fmt.Sprintf(" (%s %g s **missed**)", name, limit.Seconds())
	}
	return fmt.Sprintf(" (%s %g s)", name, limit.Seconds())
}
