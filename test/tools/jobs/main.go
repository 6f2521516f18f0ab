// Jobs runs the jobs of `make e2e` or `make nightly` and ends with a table of their verdicts. A job that fails or
// exceeds its budget does not stop the others. An interrupted nightly run resumes on the same commit. The exit code is
// 1 if a job failed, and otherwise 3 if one was inconclusive. With -results it writes the page of results instead.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
)

// cleanupTimeout is how long the processes of a stopped job have to remove their servers and namespaces.
const cleanupTimeout = 15 * time.Second

type options struct {
	nightly, list          bool
	run, skip, engine, dir string
	seed                   uint64
	slack                  int
}

func main() {
	var o options
	flag.BoolVar(&o.nightly, "nightly", false, "run the nightly jobs, and resume")
	flag.BoolVar(&o.list, "list", false, "only print the jobs and their budgets")
	flag.StringVar(&o.run, "run", "", "jobs, Go tests or rows of the failure matrix, separated by commas")
	flag.StringVar(&o.skip, "skip", "", "jobs to leave out, separated by commas")
	flag.StringVar(&o.engine, "engine", "", "only the jobs of this engine")
	flag.Uint64Var(&o.seed, "seed", 0, "the seed of every job (default: a fresh one for each)")
	flag.IntVar(&o.slack, "slack", 2, "multiplies the limits of downtime")
	publish := flag.Bool("results", false, "only write the finished nightly jobs into "+summaryPath)
	flag.Parse()
	if o.dir = "bin/e2e"; o.nightly {
		o.dir = "bin/nightly"
	}
	if o.run+o.skip+o.engine != "" || o.seed != 0 { // a selection must not replace the results of a whole run
		o.dir += fmt.Sprintf("-%08x", crc32.ChecksumIEEE(fmt.Append(nil, o)))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	verdict := report.Passed
	jobs, err := o.selectJobs()
	if *publish {
		err = publishResults(nightlyJobs)
	} else if o.list {
		for _, j := range jobs {
			fmt.Printf("%-18s %3.0f min  %s\n", j.name, j.budget.Minutes(), strings.Join(slices.Concat(j.engines...), " "))
		}
	} else if err == nil {
		verdict, err = o.runJobs(ctx, jobs, os.Stdout)
	}
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "jobs:", err)
		os.Exit(2)
	}
	os.Exit(int(verdict))
}

func (o options) selectJobs() (selected []job, err error) {
	jobs := e2eJobs
	if o.nightly {
		jobs = nightlyJobs
	}
	if o.run != "" {
		if jobs, err = o.findNamedJobs(); err != nil {
			return nil, err
		}
	}
	for _, j := range jobs {
		if slices.Contains(slices.Concat(j.engines...), o.engine) {
			j.engines = [][]string{{o.engine}}
		} else if o.engine != "" && (o.run == "" || j.engines[0][0] != "") {
			continue
		}
		if !slices.Contains(strings.Split(o.skip, ","), j.name) {
			selected = append(selected, j)
		}
	}
	if len(selected) == 0 {
		return nil, errors.New("no job is selected; LIST=1 alone prints the jobs and their engines")
	}
	return selected, nil
}

// findNamedJobs resolves -run. It takes an unknown name for a row, which the explorer refuses if it has none.
func (o options) findNamedJobs() (jobs []job, err error) {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	var rows []string
	for name := range strings.SplitSeq(o.run, ",") {
		named := slices.DeleteFunc(slices.Concat(e2eJobs, nightlyJobs), func(j job) bool { return j.name != name })
		switch {
		case len(named) > 0:
			jobs = append(jobs, named...)
		case o.nightly:
			return nil, fmt.Errorf("there is no job %q; LIST=1 alone prints the jobs", name)
		case strings.HasPrefix(name, "Test"):
			jobs = append(jobs, job{strings.ReplaceAll(name, "/", "-"), time.Hour, once, e2e + "-run " + quote(name)})
		default:
			rows = append(rows, name)
		}
	}
	if rows != nil {
		engines := [][]string{{cmp.Or(o.engine, "postgres")}}
		jobs = append(jobs, job{"rows", 3 * time.Hour, engines, explore + "-run " + quote(strings.Join(rows, ","))})
	}
	return jobs, nil
}

// openStore continues an unfinished nightly run. Otherwise it moves the last run's directory aside.
func (o options) openStore() (*report.Store, error) {
	if _, err := os.Stat(filepath.Join(o.dir, "table.txt")); err == nil || !o.nightly {
		previous := o.dir + ".previous"
		if err := errors.Join(os.MkdirAll(o.dir, 0o755), os.RemoveAll(previous), os.Rename(o.dir, previous)); err != nil {
			return nil, err
		}
	}
	return report.Open(filepath.Join(o.dir, "results.jsonl"))
}

func (o options) runJobs(ctx context.Context, jobs []job, out io.Writer) (report.Verdict, error) {
	store, err := o.openStore()
	if err != nil {
		return report.Failed, err
	}
	var records []report.Record
	for _, j := range jobs {
		for _, engines := range j.engines {
			results, errs := make([]report.Record, len(engines)), make([]error, len(engines))
			var running sync.WaitGroup
			for i, engine := range engines {
				running.Go(func() { results[i], errs[i] = o.runJob(ctx, j, engine, store, out) })
			}
			running.Wait()
			records, err = append(records, results...), errors.Join(err, errors.Join(errs...))
		}
	}
	var table strings.Builder
	if err = errors.Join(err, report.WriteTable(&table, records)); ctx.Err() == nil {
		err = errors.Join(err, os.WriteFile(filepath.Join(o.dir, "table.txt"), []byte(table.String()), 0o644))
	}
	_, _ = fmt.Fprintf(out, "\n%s%v; the logs are in %s\n", &table, report.VerdictOf(records...), o.dir)
	return report.VerdictOf(records...), err
}

// runJob returns the stored result, or runs the job. An interrupted job is not stored, so that it runs again.
func (o options) runJob(ctx context.Context, j job, engine string, store *report.Store, out io.Writer,
) (report.Record, error) {
	r := report.Record{Name: j.runName(engine), At: time.Now(), Slack: o.slack}
	if done := store.Named(r.Name); len(done) > 0 {
		return done[0], nil
	}
	if strings.Contains(j.script, "$SEED") {
		r.Seed = cmp.Or(o.seed, 1+rand.Uint64N(1e9))
	}
	prefix := filepath.Join(o.dir, r.Name)
	limited, cancel := context.WithTimeout(ctx, j.budget)
	defer cancel()
	err := ctx.Err()
	if err == nil {
		r.Seed, err = recordStart(store, r, prefix)
	}
	if err == nil {
		_, _ = fmt.Fprintf(out, "== %s: started, with a budget of %v; see %s.log\n", r.Name, j.budget, prefix)
		err = runScript(limited, j.script, prefix, "ENGINE="+engine, fmt.Sprint("SEED=", r.Seed),
			fmt.Sprint("SLACK=", o.slack))
	}
	r.Took = time.Since(r.At)
	switch exit, _ := errors.AsType[*exec.ExitError](err); {
	case err == nil:
	case ctx.Err() != nil:
		r.Findings = []check.Finding{{Class: check.Inconclusive, Text: "interrupted"}}
		return r, nil
	case limited.Err() != nil && report.HasFailure(prefix+".jsonl"):
		r.Findings = []check.Finding{{Class: "error", Text: "a run had failed before it was cut off at its budget"}}
	case limited.Err() != nil:
		r.Findings = []check.Finding{{Class: check.Inconclusive, Text: "cut off at its budget"}}
	case exit != nil && exit.ExitCode() == int(report.Inconclusive):
		r.Findings = []check.Finding{{Class: check.Inconclusive, Text: "see its log"}}
	default:
		r.Findings = []check.Finding{{Class: "error", Text: err.Error()}}
	}
	var log []byte
	if !o.nightly {
		log, _ = os.ReadFile(prefix + ".log") // if it could not be created, the job has failed
	}
	_, _ = fmt.Fprintf(out, "%s== %s: %v after %v\n", log, r.Name, report.VerdictOf(r), r.Took.Round(time.Second))
	if err := store.Add(r); err != nil || !o.nightly {
		return r, err
	}
	return r, o.appendHistory(j, store.Named(r.Name)[0], prefix+".md") // the stored record has the commit
}

// recordStart returns the seed of the job's first start, because with another it would ignore its saved failures.
// The first start removes the results and the log that other code has left.
func recordStart(store *report.Store, r report.Record, prefix string) (seed uint64, err error) {
	r.Name += " started"
	if earlier := store.Named(r.Name); len(earlier) > 0 {
		return earlier[0].Seed, nil
	}
	return r.Seed, errors.Join(os.RemoveAll(prefix+".jsonl"), os.RemoveAll(prefix+".log"), store.Add(r))
}

// runScript runs a script in a process group of its own, and ends what is left of the group.
func runScript(ctx context.Context, script, prefix string, env ...string) error {
	prefix, err := filepath.Abs(prefix)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(prefix+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := os.RemoveAll(prefix + ".md"); err != nil { // an interrupted run may have left part of a table
		return err
	}
	env = append(env, report.TableVariable+"="+prefix+".md")
	cmd := exec.CommandContext(ctx, "bash", "-euc", prelude+script)
	// The variables of the calling make, in MAKEFLAGS, would override the job's.
	cmd.Env = append(append(os.Environ(), env...), "OUT="+prefix, "MAKEFLAGS=--no-print-directory")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel, cmd.WaitDelay = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }, cleanupTimeout
	if err := cmd.Start(); err != nil {
		return err
	}
	err = cmd.Wait()
	if !testenv.Eventually(context.Background(), cleanupTimeout,
		func() bool { return syscall.Kill(-cmd.Process.Pid, 0) != nil }) {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	_ = os.Remove(prefix + ".bin")
	return err
}
