// Apps measures what unmodified applications see of switchovers and failures, on every route to the primary, and under
// Patroni for comparison. docs/reference/results.md has the method and the results. Run it as root from the
// module's root, after make tools FOR=apps.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"

	"github.com/witnessd/witnessd/test/report"
)

type options struct {
	rows, via               *regexp.Regexp
	runs, planned, slack    int
	results, logs, programs string
}

// row is one kind of event in one lab.
type row struct {
	system string
	event
}

func (r row) String() string { return r.system + "/" + r.name }

func listRows(system string) (rows []row) {
	for _, e := range events {
		if e.systems == nil || slices.Contains(e.systems, system) {
			rows = append(rows, row{system, e})
		}
	}
	return rows
}

func main() {
	o := options{rows: new(regexp.Regexp), via: new(regexp.Regexp)}
	flag.TextVar(o.rows, "run", regexp.MustCompile(""), "`regexp` that selects rows, such as postgres/crash")
	flag.TextVar(o.via, "routes", regexp.MustCompile(""), "`regexp` that selects routes, by their names in the tables")
	flag.IntVar(&o.runs, "runs", 3, "repetitions of each row")
	flag.IntVar(&o.planned, "planned", 50, "switchovers, restarts and reboots in the row postgres/planned")
	flag.IntVar(&o.slack, "slack", 1, "multiplies the time limits")
	flag.StringVar(&o.results, "results", "", "`file` that keeps the results, so that the suite can resume")
	flag.StringVar(&o.logs, "logs", "", "`directory` for the logs and histories of runs that did not pass")
	flag.StringVar(&o.programs, "programs", "", "`directory` with this module's binaries (default: build them)")
	flag.Parse()
	report.Main(o.runSuite)
}

func (o options) runSuite(ctx context.Context) (report.Verdict, error) {
	if o.via.String() != "" && o.results != "" {
		return report.Failed, errors.New("-routes makes partial runs, which cannot be resumed; omit -results")
	}
	store, err := report.Open(o.results)
	if err != nil {
		return report.Failed, err
	}
	var all []row
	var selected []report.Record
	for _, system := range []string{postgres, mariadb, inCloud, underPatroni} {
		all = append(all, listRows(system)...)
		rows := slices.DeleteFunc(listRows(system), func(r row) bool { return !o.rows.MatchString(r.String()) })
		for _, profile := range []string{defaultProfile, lanProfile} {
			errLab := errNewLab
			for errors.Is(errLab, errNewLab) {
				errLab = o.runRows(ctx, store, rows, profile)
			}
			err = errors.Join(err, errLab)
		}
		for _, r := range rows {
			selected = append(selected, store.Named(r.String())...)
		}
	}
	if err == nil && len(selected) == 0 {
		return report.Failed, fmt.Errorf("no row was selected; there are %v", all)
	}
	tables := renderTables(store.All())
	if fmt.Print(tables); err == nil {
		err = report.SaveTable(tables)
	}
	return report.VerdictOf(selected...), err
}

// errNewLab ends a lab whose pools may hold connections that hang.
var errNewLab = errors.New("the remaining runs need a new lab")

// runRows makes the missing runs of one system's rows with that profile, all in the same lab.
func (o options) runRows(ctx context.Context, store *report.Store, rows []row, profile string) (err error) {
	var missing []row
	for _, r := range rows {
		if r.profile != profile {
			continue
		}
		runs := o.runs
		if r.name == planned {
			runs = o.planned
		}
		missing = append(missing, slices.Repeat([]row{r}, max(0, runs-len(store.Named(r.String()))))...)
	}
	if len(missing) == 0 {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l, err := startLab(ctx, o, missing[0].system, profile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Finish()) }()
	for _, r := range missing {
		record, err := l.measureEvent(ctx, r, len(store.Named(r.String())))
		if err != nil {
			return fmt.Errorf("%v: %w\n%s", r, err, l.readLogs(20))
		}
		if err := errors.Join(store.Add(record), report.WriteTable(os.Stdout, []report.Record{record})); err != nil {
			return err
		}
		if l.stuck {
			return errNewLab
		}
	}
	return nil
}
