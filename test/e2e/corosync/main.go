// Command corosync measures the witness as the quorum device of real corosync and Pacemaker clusters, beside
// corosync-qnetd. It needs root and the packages of deploy/ci/install-tools. page.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/e2e/corosync/internal/host"
	"github.com/witnessd/witnessd/test/fleet"
)

type options struct {
	rows                           []row
	mode                           string
	runs, random, number, parallel int
	seed                           uint64
	programs, results, page, logs  string
	note                           string
	keep                           bool
}

func main() {
	host.RunRole()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	o, err := parseFlags()
	if err == nil {
		err = runMatrix(ctx, o)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func parseFlags() (o options, err error) {
	rows := flag.String("rows", "*", "comma-separated names of rows; * is a wildcard")
	flag.StringVar(&o.mode, "mode", "", "only this column: manual, auto or qnetd")
	flag.IntVar(&o.runs, "runs", 1, "runs of each row; those that are compared with qnetd get at least 5")
	flag.IntVar(&o.random, "random", 100, "runs of the row random")
	flag.IntVar(&o.number, "number", 0, "only the run with this number")
	flag.IntVar(&o.parallel, "parallel", 6, "runs at a time")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of all random choices")
	flag.StringVar(&o.programs, "programs", "", "directory with the binaries to test (default: build them)")
	flag.StringVar(&o.results, "json", "", "file to save results in, and to resume from")
	flag.StringVar(&o.page, "doc", "", "page to write")
	flag.StringVar(&o.note, "note", "", "a sentence for the page about the conditions")
	flag.StringVar(&o.logs, "logs", "bin/clusters-logs", "directory for the logs of failed runs")
	flag.BoolVar(&o.keep, "keep", false, "also save the logs of runs that pass")
	flag.Parse()
	if o.rows, err = selectRows(*rows); err != nil {
		return o, err
	}
	if o.parallel < 1 || len(new(results).planJobs(o)) == 0 {
		return o, errors.New("these flags select no run; check -mode, -number, -runs and -parallel")
	}
	if o.programs != "" {
		o.programs, err = filepath.Abs(o.programs)
	}
	return o, err
}

func runMatrix(ctx context.Context, o options) error {
	saved, err := loadResults(o)
	if err != nil {
		return err
	}
	if jobs := saved.planJobs(o); len(jobs) > 0 {
		if saved.Machine, err = describeMachine(); err != nil {
			return err
		}
		if o.programs == "" {
			if o.programs, err = os.MkdirTemp("", "programs"); err != nil {
				return err
			}
			defer func() { _ = os.RemoveAll(o.programs) }()
			if err := fleet.Build(ctx, o.programs); err != nil {
				return err
			}
		}
		err = runJobs(ctx, o, jobs, saved)
	}
	if o.page != "" {
		err = errors.Join(err, os.WriteFile(o.page, []byte(saved.renderPage()), 0o644))
	}
	if failures := saved.listFailures(); len(failures) > 0 {
		err = errors.Join(err, fmt.Errorf("FAILED, with logs in %s:\n%s", o.logs, strings.Join(failures, "\n")))
	}
	return err
}

// runJobs runs several labs at a time, and saves each result at once. An interrupted run has no result.
func runJobs(ctx context.Context, o options, jobs []job, saved *results) (err error) {
	var mu sync.Mutex
	var running sync.WaitGroup
	slots := make(chan struct{}, o.parallel)
	for _, j := range jobs {
		slots <- struct{}{}
		if clock.Sleep(ctx, time.Second) != nil { // a lab needs the most CPU while it starts
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			r := runRow(ctx, o, j)
			if ctx.Err() != nil {
				return
			}
			load, loadErr := readLoad()
			r.Load, r.Parallel = load, o.parallel
			mu.Lock()
			defer mu.Unlock()
			fmt.Printf("%-34s %4.0f s  %s\n", r.runID, time.Since(r.Began).Seconds(),
				strings.Join(append([]string{summarizeRuns([]result{r})}, r.Failures...), "; "))
			saved.Runs = append(saved.Runs, r)
			err = errors.Join(err, loadErr, saved.save(o.results))
		})
	}
	running.Wait()
	return errors.Join(err, ctx.Err())
}

func readLoad() (load float64, err error) {
	text, err := os.ReadFile("/proc/loadavg")
	if err == nil {
		_, err = fmt.Sscan(string(text), &load)
	}
	return load, err
}

func describeMachine() (string, error) {
	packages, err := exec.Command("dpkg-query", "-W", "-f", ", ${Package} ${source:Upstream-Version}",
		"corosync", "corosync-qdevice", "corosync-qnetd", "pacemaker").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("a package is missing, run deploy/ci/install-tools: %w: %s", err, packages)
	}
	return fmt.Sprintf("%d CPU cores (%s)%s", runtime.NumCPU(), runtime.GOARCH, packages), nil
}
