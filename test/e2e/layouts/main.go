//go:build linux

// Layouts tests that the agent takes a host as it is. A seed draws the layout of each host. The test records what is
// visible from outside, takes the pair through its whole life, and compares after each step. A difference that
// docs/reference/hosts.md does not list is a failure. Run it as root, in the module's directory.
//
// Of the database's own files, only owner, mode and disk at the top of the data directory are compared. The hosts have
// no systemd, and an extended attribute stands in for an SELinux label. Layouts that the manual excludes are not drawn.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

const exitUsage report.Verdict = 2

var engines = map[string]engine{"postgres": postgres, "mariadb": mariadb}

// suite holds the flags, and what all seeds share.
type suite struct {
	engine, programs, results, logs string
	seed, seeds                     uint64
	slack                           int
	plan, verbose                   bool

	list      []change
	templates string // a directory with new databases, which the hosts copy
}

func main() {
	var s suite
	flag.StringVar(&s.engine, "engine", "postgres", "postgres or mariadb")
	flag.Uint64Var(&s.seed, "seed", 0, "the first seed; 0: that of -results, or a fresh one")
	flag.Uint64Var(&s.seeds, "seeds", 1, "number of seeds, counting those already in -results")
	flag.IntVar(&s.slack, "slack", 1, "multiplier for timeouts on a slow or busy machine")
	flag.StringVar(&s.results, "results", "", "file to save every result in, and to resume from")
	flag.StringVar(&s.logs, "logs", "", "directory for the commands and logs of seeds that did not pass")
	flag.BoolVar(&s.plan, "plan", false, "print the scripts that lay out the hosts, and run nothing")
	flag.BoolVar(&s.verbose, "v", false, "print each step, and the differences that the manual lists")
	flag.Func("programs", "`directory` of the programs to test; default: those of this module are built",
		func(dir string) (err error) { s.programs, err = filepath.Abs(dir); return err })
	flag.Parse()
	report.Main(s.run)
}

func (s *suite) run(ctx context.Context) (report.Verdict, error) {
	switch _, known := engines[s.engine]; {
	case !known || s.slack < 1 || s.seeds < 1 || flag.NArg() > 0:
		flag.Usage()
		return exitUsage, nil
	case !s.plan && os.Geteuid() != 0:
		fmt.Fprintln(os.Stderr, "the lab needs root; -plan does not")
		return report.Inconclusive, nil
	}
	store, errStore := report.Open(s.results)
	list, errList := readList(manualPage, engines[s.engine].title)
	templates, err := os.MkdirTemp("", "witness-templates")
	defer os.RemoveAll(templates) //nolint:errcheck // it is in the directory for temporary files
	if err := errors.Join(errStore, errList, err, os.Chmod(templates, 0o755)); err != nil {
		return 0, err
	}
	defer lab.EnableCache()()
	s.list, s.templates = list, templates
	return s.runSeeds(ctx, store)
}

// runSeeds runs the seeds that have no saved result. Saved results count too, so that resuming cannot hide a failure.
func (s *suite) runSeeds(ctx context.Context, store *report.Store) (report.Verdict, error) {
	name := "layouts." + s.engine
	if s.programs != "" {
		name += fmt.Sprintf(".%08x", crc32.ChecksumIEEE([]byte(s.programs)))
	}
	saved := store.Named(name)
	if s.seed == 0 && len(saved) > 0 {
		s.seed = saved[0].Seed
	}
	var records []report.Record
	first := store.ChooseSeed(s.seed)
	for seed := first; seed < first+s.seeds; seed++ {
		p := drawPlan(engines[s.engine], seed)
		if s.plan {
			fmt.Print(p)
			continue
		}
		r := report.Record{Name: name, Seed: seed, Slack: s.slack, At: time.Now().UTC()}
		if i := slices.IndexFunc(saved, func(r report.Record) bool { return r.Seed == seed }); i >= 0 {
			r = saved[i]
		} else {
			r.Result = s.runTrial(ctx, p)
			if r.Took = time.Since(r.At); ctx.Err() != nil {
				break
			}
			if err := store.Add(r); err != nil {
				return 0, err
			}
		}
		records = append(records, r)
		if err := report.WriteTable(os.Stdout, []report.Record{r}); err != nil {
			return 0, err
		}
	}
	if s.plan {
		return report.Passed, nil
	}
	return report.VerdictOf(records...), nil
}
