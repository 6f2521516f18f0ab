package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/internal/report"
)

// marker precedes the generated part of the page.
const marker = "<!-- test/e2e/apps writes the rest of this page. -->\n"

func replaceTables(path, tables string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	head, _, found := strings.Cut(string(page), marker)
	if !found {
		return fmt.Errorf("write the tables: %s lacks the line %q", path, marker)
	}
	return os.WriteFile(path, []byte(head+marker+tables), 0o644)
}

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
	fmt.Fprintf(&t.Builder, "\n%d events on %s, commit %s, all on %d cores. Of %d acknowledged commits, %d were lost.\n",
		len(records), records[0].At.Format(time.DateOnly), records[0].Commit, runtime.NumCPU(), commits, lost)
	t.writeComparison()
	t.writeSystem("PostgreSQL", postgres, slices.Concat(libraryNames(), benchmarkNames))
	t.writeSystem("MariaDB", mariadb, []string{"HikariCP", "SQLAlchemy", "sysbench"})
	t.writeSystem("Patroni", underPatroni, slices.Concat(libraryNames(), benchmarkNames))
	heading := "\n## Runs that did not pass\n\n"
	for _, r := range records {
		if err := r.Err(); err != nil {
			fmt.Fprintf(&t.Builder, "%s* %s: %s\n", heading, r.Name, strings.ReplaceAll(err.Error(), "\n", "; "))
			heading = ""
		}
	}
	return t.String()
}

func (t *tables) writeLine(cells ...string) {
	fmt.Fprintf(&t.Builder, "| %s |\n", strings.Join(cells, " | "))
}

func (t *tables) writeHeader(cells ...string) {
	t.writeLine(cells...)
	fmt.Fprintf(&t.Builder, "|%s\n", strings.Repeat("---|", len(cells)))
}

func (t *tables) writeComparison() {
	fmt.Fprint(&t.Builder, "\n## Compared with Patroni\n\n",
		"The longest pause of the four pools on PostgreSQL, and the sum of their failed requests.\n\n")
	t.writeHeader("event", viaPooler, viaVIP, viaHAProxy, "tuned Patroni, HAProxy")
	for _, r := range listRows(postgres) {
		cell := func(system, route string) string {
			return t.formatCell(row{system, r.event}, route, libraryNames()...)
		}
		if r.name != planned {
			t.writeLine(r.title, cell(postgres, viaPooler), cell(postgres, viaVIP), cell(postgres, viaHAProxy),
				cell(underPatroni, viaHAProxy))
		}
	}
}

func (t *tables) writeSystem(title, system string, applications []string) {
	fmt.Fprintf(&t.Builder, "\n## %s\n\n", title)
	t.writeHeader(append([]string{"event (runs)", "route"}, applications...)...)
	for _, r := range listRows(system) {
		label := fmt.Sprintf("%s (%d)", r.title, len(t.runs[r.String()]))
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
