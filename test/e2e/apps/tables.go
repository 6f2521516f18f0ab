package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/report"
)

func libraryNames() (names []string) {
	for _, l := range libraries {
		names = append(names, l.name)
	}
	return names
}

// tables renders records as Markdown.
type tables struct {
	strings.Builder
	runs map[string][]report.Record // by row
}

func renderTables(records []report.Record) string {
	if len(records) == 0 {
		return "\nNothing is measured.\n"
	}
	t := &tables{runs: map[string][]report.Record{}}
	commits, lost := 0, 0
	for _, r := range records {
		t.runs[r.Name], commits, lost = append(t.runs[r.Name], r), commits+r.Commits, lost+r.Lost
	}
	t.writeComparison()
	fmt.Fprintf(&t.Builder, "\nIn the %d events on all systems, %d of %d acknowledged commits were lost.\n%s",
		len(records), lost, commits, report.FormatFailures(records))
	t.writeSystem("PostgreSQL", postgres, slices.Concat(libraryNames(), benchmarkNames))
	t.writeSystem("MariaDB", mariadb, []string{"HikariCP", "SQLAlchemy", "sysbench"})
	t.writeSystem("PostgreSQL in a cloud", inCloud, libraryNames())
	t.writeSystem("Patroni", underPatroni, slices.Concat(libraryNames(), benchmarkNames))
	return t.String()
}

func (t *tables) writeLine(cells ...string)   { t.WriteString(report.FormatRow(cells...)) }
func (t *tables) writeHeader(cells ...string) { t.WriteString(report.FormatHeader(cells...)) }

func (t *tables) writeComparison() {
	t.writeHeader("event (runs)", viaPooler, viaVIP, viaHAProxy, "tuned Patroni, HAProxy")
	for _, r := range listRows(postgres) {
		cell := func(system, route string) string {
			return t.formatCell(row{system, r.event}, route, libraryNames()...)
		}
		if r.name != planned {
			t.writeLine(t.formatEvent(r), cell(postgres, viaPooler), cell(postgres, viaVIP), cell(postgres, viaHAProxy),
				cell(underPatroni, viaHAProxy))
		}
	}
}

func (t *tables) writeSystem(title, system string, applications []string) {
	fmt.Fprintf(&t.Builder, "\n### Applications on %s\n\n", title)
	t.writeHeader(append([]string{"event (runs)", "route"}, applications...)...)
	for _, r := range listRows(system) {
		label := t.formatEvent(r)
		for _, route := range routeNames {
			var cells []string
			for _, application := range applications {
				cells = append(cells, t.formatCell(r, route, application))
			}
			if strings.Join(cells, "") != "" {
				t.writeLine(append([]string{label, route}, cells...)...)
				label = ""
			}
		}
	}
}

func (t *tables) formatEvent(r row) string {
	return fmt.Sprintf("%s (%d)", r.title, len(t.runs[r.String()]))
}

// formatCell returns the median pause and the failed requests: of the worst run, or of all runs of planned work. It is
// empty if nothing was measured.
func (t *tables) formatCell(r row, route string, applications ...string) string {
	var pauses []time.Duration
	worst, total := 0, 0
	for _, run := range t.runs[r.String()] {
		pause, failures := time.Duration(0), 0
		for _, application := range applications {
			n, measured := run.Counts[clientName(application, route)]
			if !measured {
				return ""
			}
			pause, failures = max(pause, run.Figures[clientName(application, route)]), failures+n
		}
		pauses, worst, total = append(pauses, pause), max(worst, failures), total+failures
	}
	if slices.Sort(pauses); len(pauses) == 0 {
		return ""
	}
	if slices.Contains(benchmarkNames, applications[0]) {
		return fmt.Sprint(total, " aborted")
	}
	if r.name == planned {
		worst = total
	}
	return fmt.Sprintf("%.2f s, %d failed", pauses[len(pauses)/2].Seconds(), worst)
}
