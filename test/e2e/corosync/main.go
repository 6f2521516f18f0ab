//go:build linux

// Command corosync measures the witness as the quorum device of real corosync and Pacemaker clusters, beside
// corosync-qnetd. It needs root and the packages of make tools. docs/internals/testing.md describes the method.
//
// A stand-in for systemd keeps the agent's sockets and restarts it after 100 ms. It neither kills a frozen agent nor
// restarts qdevice. One fault has no row: if qdevice is restarted while corosync forms a new ring, it exits with "Can't
// set master wins" before it connects to any server, also with qnetd. Debian's unit then restarts it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

const (
	comparedRuns   = 5
	comparedMargin = time.Second
)

type options struct {
	rows                           []row
	mode                           string
	runs, random, number, parallel int
	seed                           uint64
	programs, results, logs        string
	keep                           bool
}

// job is one run of a row.
type job struct {
	row    row
	mode   mode
	number int // from 1
}

func (j job) String() string { return fmt.Sprintf("%s.%s.%d", j.row.name, j.mode, j.number) }

func main() {
	host.RunRole()
	report.Main(runMatrix)
}

func parseFlags() (o options, err error) {
	names := flag.String("rows", "*", "comma-separated names of rows; * is a wildcard")
	flag.StringVar(&o.mode, "mode", "", "only this column: manual, auto or qnetd")
	flag.IntVar(&o.runs, "runs", 1, "runs of each row; those that are compared with qnetd get at least 5")
	flag.IntVar(&o.random, "random", 100, "runs of the row random")
	flag.IntVar(&o.number, "number", 0, "only the run with this number")
	flag.IntVar(&o.parallel, "parallel", 6, "runs at a time")
	flag.Uint64Var(&o.seed, "seed", 0, report.SeedUsage)
	flag.StringVar(&o.programs, "programs", "", "directory with the binaries to test (default: build them)")
	flag.StringVar(&o.results, "json", "", "file to save results in, and to resume from")
	flag.StringVar(&o.logs, "logs", "bin/clusters-logs", "directory for the logs of failed runs")
	flag.BoolVar(&o.keep, "keep", false, "also save the logs of runs that pass")
	flag.Parse()
	if o.rows, err = selectRows(*names); err != nil {
		return o, err
	}
	if o.parallel < 1 || len(planJobs(o, nil)) == 0 {
		return o, errors.New("these flags select no run; check -mode, -number, -runs and -parallel")
	}
	if o.programs != "" {
		o.programs, err = filepath.Abs(o.programs)
	}
	return o, err
}

func runMatrix(ctx context.Context) (report.Verdict, error) {
	o, errFlags := parseFlags()
	versions, errVersions := readVersions()
	store, err := report.Open(o.results)
	if err := errors.Join(errFlags, errVersions, err); err != nil {
		return report.Failed, err
	}
	defer lab.EnableCache()()
	o.seed = store.ChooseSeed(o.seed)
	err = runJobs(ctx, o, store)
	records := append(store.All(), compareWithStock(store.All())...)
	conditions := fmt.Sprintf("Up to %d runs at a time%s.\n", o.parallel, versions)
	err = errors.Join(err, report.SaveTable(conditions+renderMatrix(records)))
	verdict := report.VerdictOf(records...)
	fmt.Printf("%v; saved logs are in %s\n", verdict, o.logs)
	records = slices.DeleteFunc(records, func(r report.Record) bool { return r.Err() == nil })
	return verdict, errors.Join(err, report.WriteTable(os.Stdout, records))
}

// planJobs returns the runs that have no result with this seed, first runs first. A failed run is not repeated.
func planJobs(o options, done []report.Record) (jobs []job) {
	for _, r := range o.rows {
		for i, m := range r.modes {
			first, last, step := 1, o.runs, 1
			if r.compared {
				last = max(last, comparedRuns)
			} else if r.name == randomRow { // the modes take turns
				first, last, step = i+1, o.random, len(r.modes)
			}
			for j := (job{r, m, first}); j.number <= last; j.number += step {
				if cmp.Or(o.mode, m) == m && cmp.Or(o.number, j.number) == j.number &&
					!slices.ContainsFunc(done, func(d report.Record) bool { return d.Name == j.String() && d.Seed == o.seed }) {
					jobs = append(jobs, j)
				}
			}
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return a.number - b.number })
	return jobs
}

// runJobs runs several labs at a time, and saves each result at once. An interrupted run has no result.
func runJobs(ctx context.Context, o options, store *report.Store) error {
	var running sync.WaitGroup
	jobs, slots := planJobs(o, store.All()), make(chan struct{}, o.parallel)
	errs := make([]error, len(jobs))
	for i, j := range jobs {
		slots <- struct{}{}
		if clock.Sleep(ctx, time.Second) != nil { // a lab needs the most CPU while it starts
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			if r := runRow(ctx, o, j); ctx.Err() == nil {
				fmt.Printf("%-34s %4.0f s  %s\n", j, r.Took.Seconds(), report.Summarize(r))
				errs[i] = store.Add(r)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// compareWithStock returns a failure wherever the median or the slowest decision is too much slower than qnetd's.
func compareWithStock(records []report.Record) (failures []report.Record) {
	for _, r := range rows {
		theirs := report.CollectFigures(report.Select(records, r.name, stock))[decided]
		for _, m := range witnessModes {
			// With fewer runs, corosync's own time varies by most of the margin.
			ours := report.CollectFigures(report.Select(records, r.name, m))[decided]
			if r.compared && min(len(ours), len(theirs)) >= comparedRuns &&
				max(ours[len(ours)/2]-theirs[len(theirs)/2], slices.Max(ours)-slices.Max(theirs)) > comparedMargin {
				failure := records[len(records)-1] // for its stamp
				failure.Name = r.name + " with " + m
				failure.Findings = []check.Finding{{Class: check.Timing, Text: fmt.Sprint("behind qnetd by over ", comparedMargin)}}
				failures = append(failures, failure)
			}
		}
	}
	return failures
}

func renderMatrix(records []report.Record) string {
	var b strings.Builder
	header := report.FormatHeader(append([]string{"row", "scenario"}, allModes...)...)
	for _, r := range rows {
		if r.section != "" {
			fmt.Fprintf(&b, "\n### %s\n\n%s", r.section, header)
		}
		cells := make([]string, len(allModes))
		for _, m := range r.modes {
			cells[slices.Index(allModes, m)] = report.Summarize(report.Select(records, r.name, m)...)
		}
		b.WriteString(report.FormatRow(append([]string{r.name, r.text}, cells...)...))
	}
	return report.FormatFailures(records) + b.String()
}

func readVersions() (string, error) {
	packages, err := exec.Command("dpkg-query", "-W", "-f", ", ${Package} ${source:Upstream-Version}",
		"corosync", "corosync-qdevice", "corosync-qnetd", "pacemaker").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("a package is missing, run make tools: %w: %s", err, packages)
	}
	return string(packages), nil
}
