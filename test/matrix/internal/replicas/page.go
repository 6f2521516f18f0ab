package replicas

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

const pageHead = "# Failure matrix of replicas and sites\n\n" +
	"<!-- written by `make matrix-replicas`; edit test/matrix, not this file -->\n\n" +
	`A primary and its mirror run in one site, and two spares in another; some rows add a spare to the first site. Each
site has a witness node, and a third site has one more. The sites are %d ms apart (round trip), and the leader starts in
the primary's. Where a row uses them, ` + "`spare-after` is %g s and `site-failover` %g s" + `.

Every machine is a network namespace. Clients try to write to all hosts throughout, whatever their roles. A run passes
if no two hosts act as primary at once, all hosts rejoin within %g s and end up with the same rows, and no time is
above its limit. Only the promotion of a replica may lose acknowledged rows, and the old primary must report them when
it returns. Its report also counts commits that were still in flight. The databases are small, and PostgreSQL's WAL
segments are 1 MB, so a real rewind or clone takes longer.

`

// renderPage renders the manual's page from the results and any special conditions of the runs. It allows no slack.
func renderPage(all []result, conditions string) string {
	var b strings.Builder
	fmt.Fprintf(&b, pageHead, fleet.SiteRoundTrip.Milliseconds(), spareAfter.Seconds(), siteLimit.Seconds(),
		recoveryLimit.Seconds())
	if n := len(all); n > 0 {
		fmt.Fprintf(&b, "Measured %s with `make matrix-replicas` on %d cores. Each time is the longest of the runs.\n\n",
			all[n-1].At.Format(time.DateOnly), all[n-1].Cores)
	}
	if conditions != "" {
		b.WriteString(conditions + "\n\n")
	}
	b.WriteString("| row | scenario and figures | PostgreSQL | MariaDB |\n|---|---|---:|---:|\n")
	random := row{name: randomRow, text: "Random faults of up to three hosts or a site, in turn on the same four hosts."}
	for _, w := range append(allRows(), random) {
		renderRow(&b, w, slices.DeleteFunc(slices.Clone(all), func(r result) bool { return r.Row != w.name }))
	}
	heading := "\n## Failed runs\n\n"
	for _, r := range all {
		problems := r.listProblems(1)
		if len(problems) == 0 {
			continue
		}
		fmt.Fprintf(&b, "%s* %s, %s %d", heading, r.Engine, r.Row, r.Number)
		if heading = ""; r.Faults != "" {
			fmt.Fprintf(&b, " of seed %d (%s)", r.Seed, r.Faults)
		}
		fmt.Fprintf(&b, ": %s\n", strings.ReplaceAll(strings.Join(problems, "; "), "\n", " "))
	}
	return b.String()
}

// renderRow writes a line with the row's verdict, and one for each of its figures.
func renderRow(b *strings.Builder, w row, runs []result) {
	addLine := func(name, text string, formatCell func([]result) string) {
		fmt.Fprintf(b, "| %s | %s |", name, text)
		for _, engine := range []string{"postgres", "mariadb"} {
			cell := "not measured"
			if own := slices.DeleteFunc(slices.Clone(runs), func(r result) bool { return r.Engine != engine }); len(own) > 0 {
				cell = formatCell(own)
			}
			fmt.Fprintf(b, " %s |", cell)
		}
		b.WriteString("\n")
	}
	addLine(w.name, w.text, formatVerdict)
	shown := map[string]bool{}
	for _, r := range runs {
		for _, f := range r.Figures {
			text := f.Name
			if f.Limit > 0 {
				text += fmt.Sprintf(" (limit %g s)", f.Limit.Seconds())
			}
			if !shown[f.Name] {
				addLine("", text, func(own []result) string { return formatLongest(own, f.Name) })
			}
			shown[f.Name] = true
		}
	}
	if slices.ContainsFunc(runs, func(r result) bool { return r.Lost > 0 }) {
		addLine("", "rows acknowledged / lost / reported", formatLoss)
	}
}

func formatVerdict(runs []result) string {
	failed := slices.DeleteFunc(slices.Clone(runs), func(r result) bool { return len(r.listProblems(1)) == 0 })
	if len(failed) > 0 {
		return fmt.Sprintf("**%d of %d failed**", len(failed), len(runs))
	}
	return fmt.Sprintf("%d passed", len(runs))
}

func formatLongest(runs []result, name string) string {
	var values []time.Duration
	for _, r := range runs {
		for _, f := range r.Figures {
			if f.Name == name {
				values = append(values, f.Value)
			}
		}
	}
	if len(values) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f s", slices.Max(values).Seconds())
}

func formatLoss(runs []result) string {
	var acknowledged, lost, reported int
	for _, r := range runs {
		acknowledged, lost, reported = acknowledged+r.Acknowledged, lost+r.Lost, reported+r.Reported
	}
	return fmt.Sprintf("%d / %d / %d", acknowledged, lost, reported)
}
