// Command explore runs faults and operators' commands against real servers, and checks the guarantees. See -h.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

const postgres, mariadb, demo = "postgres", "mariadb", "demo"

const usage = `Examples:
  go run ./test/e2e/explore -for 1h                     plans drawn from fresh seeds
  go run ./test/e2e/explore -seed 7 -plan               print the plan of one seed
  go run ./test/e2e/explore -steps 'crash@both 5s'      a plan of your own; -list names the actions
  go run ./test/e2e/explore -actions damage -seeds 60   damaged standbys, and settings that differ
  go run ./test/e2e/explore -actions surroundings       name servers, logs, disks, clocks and certificates that fail
  go run ./test/e2e/explore -actions load               heavy loads on healthy hosts, which must raise no alarm
  go run ./test/e2e/explore -actions sick               slow and hung disks, lossy links and CPU quotas
  go run ./test/e2e/explore -run crash,host -runs 5     rows of the failure matrix
  go run ./test/e2e/explore -demo -engine demo          a demonstration on loopback

Except in the demonstration, each machine is a network namespace, which needs Linux and root. The exit code is 0 if
all runs passed, 1 if one failed, 2 for an invalid flag, and 3 if one was inconclusive.

`

// options holds the command-line flags.
type options struct {
	config                    action.Config
	rows, steps, with, only   string
	runs, seeds               int
	seed                      uint64
	budget, soak              time.Duration
	results, logs, judge      string
	plan, list, demo, allLogs bool
	extra                     []string // arguments that are not flags
}

func parseFlags(args []string) (o options) {
	f := flag.NewFlagSet("explore", flag.ExitOnError)
	path := func(to *string, name, help string) {
		f.Func(name, help, func(value string) (err error) { *to, err = filepath.Abs(value); return err })
	}
	f.StringVar(&o.config.Engine, "engine", postgres, "postgres, mariadb or demo; with -demo also sqlserver-mirroring "+
		"or sqlserver-ag, which use a fake")
	f.StringVar(&o.rows, "run", "", "comma list of rows or groups: short, pairs, states, soaks, sites, distant, all")
	f.StringVar(&o.steps, "steps", "", "a plan to run, as -plan prints one")
	f.IntVar(&o.runs, "runs", 1, "runs of each row and of -steps, counting those already in -results")
	f.Uint64Var(&o.seed, "seed", 0, "the first seed; 0: that of -results, or a fresh one")
	f.IntVar(&o.seeds, "seeds", 0, "number of seeds to explore")
	f.DurationVar(&o.budget, "for", 0, "explore further seeds for this long, counting those already in -results")
	f.StringVar(&o.only, "actions", "", "comma list of the actions or kinds that seeds draw from; empty: all")
	f.StringVar(&o.with, "with", "", "features to add to every lab, such as '+profile=lan +power'")
	f.DurationVar(&o.soak, "soak", 30*time.Minute, "duration of each soak")
	f.IntVar(&o.config.Slack, "slack", 1, "multiplier for time limits on a slow or busy machine")
	f.StringVar(&o.results, "results", "", "file to save every result in, and to resume from")
	f.StringVar(&o.logs, "logs", "", "directory for the logs, timeline and history of runs that did not pass")
	f.BoolVar(&o.allLogs, "all-logs", false, "save those of runs that passed too")
	path(&o.config.Programs, "programs", "`directory` of the programs to test; default: those of this module are built")
	path(&o.config.Release, "release", "`directory` of an earlier release, with which a lab with +mixed begins")
	f.StringVar(&o.judge, "judge", "", "judge a saved history.jsonl again, and exit")
	f.BoolVar(&o.plan, "plan", false, "print the plans, and run nothing")
	f.BoolVar(&o.list, "list", false, "list the rows and actions, and exit")
	f.BoolVar(&o.demo, "demo", false, "run the demonstration; with -run sites, that of two sites")
	f.BoolVar(&o.config.Keep, "keep", false, "leave the labs' data behind")
	f.Usage = func() { fmt.Fprint(os.Stderr, usage); f.PrintDefaults() }
	_ = f.Parse(args) // It exits on an error.
	if o.extra = f.Args(); o.seeds == 0 && (o.budget == 0 || o.plan) && (o.seed != 0 || o.rows+o.steps == "") {
		o.seeds = 1
	}
	if o.config.Keep || o.demo {
		o.config.Log = os.Stdout
	}
	return o
}

func (o options) validate() error {
	switch {
	case len(o.extra) > 0:
		return fmt.Errorf("unexpected argument %q: name rows with -run, and quote the plan of -steps", o.extra[0])
	case o.config.Slack < 1 || o.soak <= 0:
		return errors.New("-slack and -soak must be positive")
	case o.runs < 0 || o.seeds < 0 || o.budget < 0:
		return errors.New("-runs, -seeds and -for must not be negative")
	case o.allLogs && o.logs == "":
		return errors.New("-all-logs needs -logs")
	case !o.demo && o.config.Engine != postgres && o.config.Engine != mariadb && o.config.Engine != demo:
		return errors.New("-engine must be postgres, mariadb or demo, except with -demo")
	case !o.demo && o.config.Engine == demo && o.rows != "":
		return errors.New("the rows of -run need -engine postgres or mariadb")
	}
	return nil
}

// exitError is an error that says nothing about the product, so its exit code is not that of a failed run.
type exitError struct {
	error
	code report.Verdict
}

const exitUsage report.Verdict = 2

func main() {
	report.Main(func(ctx context.Context) (report.Verdict, error) {
		defer lab.EnableCache()()
		verdict, err := run(ctx, parseFlags(os.Args[1:]))
		if exit, ok := errors.AsType[exitError](err); ok {
			fmt.Fprintln(os.Stderr, exit)
			return exit.code, nil
		}
		return verdict, err
	})
}

func run(ctx context.Context, o options) (report.Verdict, error) {
	switch err := o.validate(); {
	case err != nil:
		return 0, exitError{err, exitUsage}
	case o.list:
		printList(o)
		return report.Passed, nil
	case o.judge != "":
		history, err := check.Read(o.judge)
		if err != nil {
			return 0, exitError{err, report.Inconclusive}
		}
		return printSummary([]report.Record{{Name: o.judge, Result: check.Judge(history)}})
	case o.demo:
		return showDemo(ctx, o)
	}
	return runSuite(ctx, o)
}

func printList(o options) {
	for _, w := range allRows(o) {
		if w.unfit != "" {
			w.text += " (not on " + o.config.Engine + ": " + w.unfit + ")"
		}
		fmt.Printf("%-26s %s\n", w.name, w.text)
	}
	fmt.Println("\nA step is NAME[=ARGUMENT][@TARGET,...][/DURATION], or a duration. Targets: a host,", action.Targets)
	for _, a := range action.All() {
		fmt.Printf("%-8s %-26s %s\n", a.Kind, a.Name, strings.TrimSpace(strings.ReplaceAll(a.Before+" "+a.Form, "%", a.Name)))
	}
}
