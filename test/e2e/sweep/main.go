//go:build linux

// Sweep tests readiness with faults that nobody picks by hand: the values of every setting in the server's catalog,
// every directory full, read-only or unreadable, and a failure in every step of the emergency paths.
//
// For each it checks one property. If the pair has been ready for five seconds, the loss of either host leaves a
// primary that takes writes within the stated time, and the history passes the checker. If the pair is not ready, it
// names the cause, and testdata/not-ready.txt lists it. A healthy primary is never stopped.
//
// It needs root. See docs/internals/testing.md.
//
// Up to 48 values share a trial, and a failing batch is bisected. Another seed mixes them differently. Constant and
// session-only settings are left out, as are those that test/lab names. A value that breaks a server even
// without an agent is listed as unusable. The list in not-ready.txt is incomplete, so a fault that it lacks makes the
// sweep inconclusive. A run needs up to 5 GB of memory for its files.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

// The parts of a sweep.
const (
	partSettings    = "settings"
	partDirectories = "directories"
	partSteps       = "steps"
)

type options struct {
	engine, programs string
	db               engine
	parts            []string
	seed             uint64
	sample           bool
	only             *trial
	batch, parallel  int
	slack            float64
	results, logs    string
	retryFailed      bool
}

func parseOptions(args []string) (options, error) {
	var o options
	allParts := []string{partSettings, partDirectories, partSteps}
	flags := flag.NewFlagSet("sweep", flag.ExitOnError)
	flags.StringVar(&o.engine, "engine", "postgres", "postgres or mariadb")
	parts := flags.String("parts", strings.Join(allParts, ","), "what to sweep")
	flags.Uint64Var(&o.seed, "seed", 0, report.SeedUsage)
	flags.StringVar(&o.programs, "programs", "", "absolute `directory` with binaries that have the tag faultinject")
	flags.BoolVar(&o.sample, "sample", false, "try only a sample, in about a minute")
	only := flags.String("only", "", "try only these `faults`, separated by semicolons")
	on := flags.String("on", string(onBoth), "where the faults of -only are: primary, mirror, both, or lone (no agent)")
	flags.IntVar(&o.batch, "batch", 48, "how many values are tried together")
	flags.IntVar(&o.parallel, "parallel", 8, "how many pairs run at once")
	flags.Float64Var(&o.slack, "slack", 1, "multiplies margins and timeouts, for a busy machine")
	flags.StringVar(&o.results, "results", "", "`file` that records every trial; a sweep resumes from it")
	flags.BoolVar(&o.retryFailed, "retry-failed", false, "run the failed trials of -results again")
	flags.StringVar(&o.logs, "logs", "", "`directory` for the logs of failed trials")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.parts = strings.Split(*parts, ",")
	switch {
	case flags.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case slices.ContainsFunc(o.parts, func(p string) bool { return !slices.Contains(allParts, p) }):
		return o, fmt.Errorf("-parts %q must be among %v", *parts, allParts)
	case o.batch < 1 || o.parallel < 1 || o.slack < 1:
		return o, errors.New("-batch, -parallel and -slack must be at least 1")
	case *only != "":
		t, err := parseTrial(*only, *on)
		o.only = &t
		return o, err
	}
	return o, nil
}

func main() { report.Main(run) }

func run(ctx context.Context) (report.Verdict, error) {
	o, err := parseOptions(os.Args[1:])
	if err == nil {
		o.db, err = newEngine(o.engine)
	}
	switch programs := os.Getenv(programsVariable); {
	case err != nil:
		return report.Failed, err
	case programs != "":
		return runSweep(ctx, o, programs)
	case os.Geteuid() != 0:
		return report.Failed, errors.New("hosts are network namespaces: run this as root")
	case o.programs == "":
		// Not $TMPDIR, which may be below workDir, where the sandbox would not see it.
		if o.programs, err = os.MkdirTemp("/var/tmp", "witness-sweep"); err != nil {
			return report.Failed, err
		}
		defer os.RemoveAll(o.programs) //nolint:errcheck // a temporary directory
		err = lab.Build(ctx, o.programs, "-tags=faultinject", "./cmd/witnessd", "./cmd/witnessctl", "./cmd/witness-agent")
		if err := errors.Join(err, os.Chmod(o.programs, 0o755)); err != nil {
			return report.Failed, err
		}
	}
	return report.VerdictOfChild(runInSandbox(ctx, o.programs))
}
