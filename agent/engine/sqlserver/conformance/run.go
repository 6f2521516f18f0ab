// Package conformance tests two or three scratch SQL Server instances for every behavior that the engines rely on.
//
// It first asks the questions that Microsoft's documentation leaves open, and then drives the real client and engines
// through failovers. It refuses instances that hold user databases or availability groups. Everything that it creates
// has a name that starts with witness_conformance_, and it drops nothing else.
package conformance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
)

// ErrRefused wraps the reason why a run did not start. Nothing was changed.
var ErrRefused = errors.New("nothing was changed")

// run is the state of one call of Run.
type run struct {
	Options
	servers  []*server
	a, b, c  *server // c is nil with two instances. Every check starts with a as the primary.
	recorder *transcript.Recorder
	dir      string // temporary: the engines' state files and passwords
	printing sync.Mutex

	fixture           fixture
	databases, groups []string
	ledger            ledger
	linkCut           bool
	// renewer, if not nil, is called in the background to renew the groups' write leases.
	renewer  atomic.Pointer[step]
	renewing sync.Mutex // held during a renewal

	// Of the current check:
	answers    []string
	afterCheck []func() error
	endLoad    func() error
	hosts      map[*server]*host
}

// Run runs the selected checks, prints their results and writes the transcript. It cleans up even when ctx has ended.
// A check that fails is not an error: see [Report.Count].
func Run(ctx context.Context, o Options) (Report, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return Report{}, fmt.Errorf("%w\n%w", err, ErrRefused)
	}
	r, err := newRun(o)
	if err != nil {
		return Report{}, fmt.Errorf("%w\n%w", err, ErrRefused)
	}
	defer r.close()
	if err := r.preflight(ctx); err != nil {
		return Report{}, fmt.Errorf("%w\n%w", err, ErrRefused)
	}
	if err := r.beginRun(ctx); err != nil {
		return Report{}, err
	}
	elapsed := startStopwatch()
	report := Report{Fake: r.recorder.Source() == transcript.SourceFake}
	r.printServers(report.Fake)

	stopRenewing := runEvery(context.WithoutCancel(ctx), r.seconds(renewSeconds), r.renewLeases)
	report.Results, err = r.runChecks(ctx)
	stopRenewing()

	r.printProgress("cleaning up")
	r.recorder.Step("cleanup")
	if failed := r.cleanUp(context.WithoutCancel(ctx), true); failed != nil {
		err = errors.Join(err, fmt.Errorf("cleanup failed: %w", failed))
	}
	for _, result := range report.Results {
		r.recorder.Result(result.Check, string(result.Verdict), result.Detail)
	}
	var saveErr error
	report.Transcript, saveErr = r.recorder.Save(o.Transcript)
	r.printSummary(report, elapsed())
	return report, errors.Join(err, saveErr)
}

func newRun(o Options) (*run, error) {
	// Find out now, and not after ten minutes, that the transcript cannot be written.
	probe, err := os.CreateTemp(filepath.Dir(o.Transcript), ".conformance-*")
	if err == nil {
		err = errors.Join(probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil {
		return nil, fmt.Errorf("--transcript %s must be in a writable directory: %w", o.Transcript, err)
	}
	dir, err := os.MkdirTemp("", "witness-conformance-")
	if err != nil {
		return nil, fmt.Errorf("create a temporary directory: %w", err)
	}
	r := &run{Options: o, recorder: transcript.NewRecorder(), dir: dir}
	r.Login.Recorder = r.recorder
	for _, s := range o.Servers {
		r.servers = append(r.servers, &server{Server: s, config: r.adminConfig(s.Address)})
	}
	r.a = r.servers[0]
	r.b = r.servers[1]
	if len(r.servers) > 2 {
		r.c = r.servers[2]
	}
	return r, nil
}

func (r *run) close() {
	problems := []error{os.RemoveAll(r.dir)}
	for _, s := range r.servers {
		problems = append(problems, s.closeClient())
	}
	if err := errors.Join(problems...); err != nil {
		r.printProgress("release local resources: %v", err)
	}
}

// beginRun removes what a killed run has left, and describes the instances in the transcript.
func (r *run) beginRun(ctx context.Context) error {
	r.recorder.Step("preflight")
	if err := r.cleanUp(ctx, true); err != nil {
		return fmt.Errorf("remove what an earlier run has left: %w", err)
	}
	// A replay starts from empty instances, so the transcript does too.
	r.recorder.Take()
	if err := r.preflight(ctx); err != nil {
		return err
	}
	for _, s := range r.servers {
		err := r.do(ctx, func(ctx context.Context) error {
			_, err := r.recorder.AddInstance(ctx, s.client(), s.endpointURL())
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// runChecks returns a result for every selected check, also when the run ends early.
func (r *run) runChecks(ctx context.Context) ([]Result, error) {
	prepare := sync.OnceValue(func() error { return r.prepareEndpoints(ctx) })
	var results []Result
	var fatal error
	failedFixtures := map[fixture]bool{}
	selected := r.selectedChecks()
	for i, c := range selected {
		result := Result{Check: c.name, Verdict: NotRun}
		switch reason := r.skipReason(c); {
		case reason != "":
			result.Detail = reason
		case ctx.Err() != nil:
			result.Detail = "interrupted"
		case failedFixtures[c.fixture]:
			result.Detail = "its setup failed in an earlier check"
		default:
			if fatal = prepare(); fatal != nil {
				result.Detail = "the endpoints could not be set up"
				break
			}
			r.printProgress("[%d/%d] %s: %s", i+1, len(selected), c.name, c.about)
			result, failedFixtures[c.fixture] = r.runCheck(ctx, c)
		}
		r.printResult(result)
		results = append(results, result)
	}
	if ctx.Err() != nil {
		return results, errors.New("interrupted")
	}
	return results, fatal
}

// prepareEndpoints creates the endpoints.
func (r *run) prepareEndpoints(ctx context.Context) error {
	r.recorder.Step("setup")
	if r.ExistingEndpoints {
		return nil
	}
	r.printProgress("creating certificates and endpoints")
	if err := r.createEndpoints(ctx); err != nil {
		return fmt.Errorf("create the endpoints: %w", err)
	}
	return nil
}

// runCheck also reports whether the check failed before its first step.
func (r *run) runCheck(ctx context.Context, c check) (result Result, setupFailed bool) {
	elapsed := startStopwatch()
	r.answers = nil
	r.afterCheck = nil
	r.recorder.Step(c.name + "/setup")
	err := r.setUp(ctx, c.fixture)
	if setupFailed = err != nil; setupFailed {
		err = fmt.Errorf("setup: %w", err)
	} else {
		r.recorder.Step(c.name)
		err = r.do(ctx, c.steps(r)...)
	}
	for _, finish := range slices.Backward(r.afterCheck) {
		err = errors.Join(err, finish())
	}
	if err != nil {
		r.fixture = noFixture // its state is unknown
	}
	result = newResult(c.name, r.answers, err, ctx.Err() != nil)
	result.Took = elapsed()
	return result, setupFailed
}

// addFinding adds a finding to the current check's result.
func (r *run) addFinding(format string, args ...any) {
	r.answers = append(r.answers, fmt.Sprintf(format, args...))
}
