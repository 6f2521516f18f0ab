// Package replicas injects faults into a pair that has spares in two sites (see [fleet.TwoSites]).
//
//	go run ./test/matrix replicas -rows spare,site-switch    some rows, or all; -list names them
//	go run ./test/matrix replicas -rows none -random 100     random faults, one after the other on one pair
//	go run ./test/matrix replicas -demo -engine demo         a demonstration on loopback, which needs no root
//
// Clients try to write to every host throughout, whatever its role. A run fails if two hosts acknowledge commits at
// once, if an acknowledged row is lost without being reported, if the copies differ in the end, or if a time is above
// its limit. -slack stretches only limits of time, and never the limit of a loss.
//
// With -json, results are saved after every run, and the same command resumes. One file holds both engines.
package replicas

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fleet"
)

// options holds the command-line flags.
type options struct {
	engine                    string
	runs, random, slack       int
	seed                      uint64
	json, doc, logs, programs string
	conditions                string
	keep, demo, retry         bool
}

// Run parses the flags of this mode and measures.
func Run(ctx context.Context, args []string) error {
	var o options
	flags := flag.NewFlagSet("matrix replicas", flag.ExitOnError)
	names := flags.String("rows", "", "comma list of rows; empty: all; \"none\": only what other flags ask for")
	list := flags.Bool("list", false, "list the rows and exit")
	flags.StringVar(&o.engine, "engine", "postgres", "postgres or mariadb; with -demo also demo")
	flags.IntVar(&o.runs, "runs", 1, "runs of each row, counting those already in -json")
	flags.IntVar(&o.random, "random", 0, "random faults after the rows, counting those of this seed already in -json")
	flags.Uint64Var(&o.seed, "seed", 1, "seed of the random faults")
	flags.IntVar(&o.slack, "slack", 1, "multiplier for time limits on a slow or busy machine")
	flags.StringVar(&o.json, "json", "", "file to save results in after every run, and to resume from")
	flags.BoolVar(&o.retry, "retry-failed", false, "after a fix: discard this engine's failed runs in -json")
	flags.StringVar(&o.doc, "doc", "", "file to render the page into, from all results in -json; empty: none")
	flags.StringVar(&o.conditions, "conditions", "", "paragraph for the page, if the runs departed from the make target")
	flags.StringVar(&o.logs, "logs", "", "directory for the logs of failed runs; empty: none")
	flags.StringVar(&o.programs, "programs", "", "directory of the programs to run; empty: those of this module are built")
	flags.BoolVar(&o.keep, "keep", false, "leave logs and data behind")
	flags.BoolVar(&o.demo, "demo", false, "run the demonstration")
	_ = flags.Parse(args) // exits on error
	rows, err := selectRows(*names)
	if err != nil {
		return err
	}
	if *list {
		for _, w := range rows {
			fmt.Printf("%-18s %s\n", w.name, w.text)
		}
		return nil
	}
	if o.engine != "postgres" && o.engine != "mariadb" && (o.engine != "demo" || !o.demo) {
		return fmt.Errorf("-engine (%q) must be postgres or mariadb, or demo with -demo", o.engine)
	}
	if o.demo {
		return showDemo(ctx, o)
	}
	if o.programs == "" && len(rows)+o.random > 0 { // build once for all fleets
		if o.programs, err = os.MkdirTemp("", "programs"); err != nil {
			return err
		}
		defer os.RemoveAll(o.programs) //nolint:errcheck // in the temporary directory
		if err := fleet.Build(ctx, o.programs); err != nil {
			return err
		}
	}
	return measure(ctx, o, rows)
}

// row is one scenario. Its script begins with all hosts replicating and ends before the repair, which is the same for
// all rows: machines that are off boot, and isolated sites are reconnected.
type row struct {
	name, text string
	layout     fleet.Layout
	gates      bool
	policy     []string                   // flags of witnessctl pair set
	clients    func(*run) []*fleet.Client // besides one outside writer for each host
	script     func(*run)
}

func allRows() []row { return slices.Concat(spareRows(), siteRows(), unhealthyRows(), replicaRows()) }

func selectRows(names string) (rows []row, err error) {
	all := allRows()
	switch names {
	case "":
		return all, nil
	case "none":
		return nil, nil
	}
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(w row) bool { return w.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown row %q: see -list", name)
		}
		rows = append(rows, all[i])
	}
	return rows, nil
}

// measure runs what has no saved result yet. Earlier failures count too, so that resuming cannot hide one.
func measure(ctx context.Context, o options, rows []row) error {
	all, err := readResults(o.json)
	if err != nil {
		return err
	}
	failed := func(r result) bool { return r.Engine == o.engine && len(r.listProblems(o.slack)) > 0 }
	if o.retry {
		all = slices.DeleteFunc(all, failed)
	}
	if all, err = runRemaining(ctx, o, planRuns(o, rows), all); err != nil {
		return err
	}
	var errs []error
	if o.doc != "" {
		errs = append(errs, os.WriteFile(o.doc, []byte(renderPage(all, o.conditions)), 0o644))
	}
	for _, r := range all {
		if failed(r) {
			errs = append(errs, fmt.Errorf("%s %d: %s", r.Row, r.Number, strings.Join(r.listProblems(o.slack), "; ")))
		}
	}
	return errors.Join(errs...)
}

type plannedRun struct {
	id  runID
	row row
}

// planRuns lists every row's first run, then the random faults, then further runs.
func planRuns(o options, rows []row) (plan []plannedRun) {
	for n := range o.runs {
		for _, w := range rows {
			plan = append(plan, plannedRun{runID{Engine: o.engine, Row: w.name, Number: n + 1}, w})
		}
	}
	var random []plannedRun
	for n := range o.random {
		id := runID{Engine: o.engine, Row: randomRow, Number: n + 1, Seed: o.seed}
		random = append(random, plannedRun{id, drawRow(o.seed, n)})
	}
	return slices.Insert(plan, min(len(plan), len(rows)), random...)
}

// runRemaining gives each row a new fleet. Random faults share one until a run fails.
func runRemaining(ctx context.Context, o options, plan []plannedRun, all []result) ([]result, error) {
	var l *lab
	defer func() { l.close() }()
	reusable := false
	for _, next := range plan {
		if slices.ContainsFunc(all, func(r result) bool { return r.runID == next.id }) {
			continue
		}
		var err error
		if !reusable || next.id.Row != randomRow {
			l.close()
			if l, err = startLab(ctx, o, next.row); err != nil {
				return nil, err
			}
		}
		res := l.runRow(ctx, next.row)
		if ctx.Err() != nil {
			return nil, ctx.Err() // an interrupted run is no result
		}
		res.runID = next.id
		if reusable = next.id.Row == randomRow && len(res.Broken) == 0; next.id.Row == randomRow {
			res.Faults = next.row.text
		}
		fmt.Print(res.describe(o.slack))
		if all = append(all, res); len(res.listProblems(o.slack)) > 0 {
			err = l.saveLogs(ctx, next.id)
		}
		if err = cmp.Or(writeResults(o.json, all), err); err != nil {
			return nil, err
		}
	}
	return all, nil
}
