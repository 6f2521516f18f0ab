package supervisor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file describes the three paths that must work when something has already gone wrong: promoting a
// mirror, releasing commits when the mirror is lost, and handing over.
//
// A path is a [Plan], a list of steps. A [Required] step is needed to serve correct data, and cannot be declared
// without a check that has no side effects. A [Monitor] runs the checks all the time, and their result is the pair's
// readiness: there is no separate list of bad states that could fall behind the code. A [Deferred] step runs after
// clients are served, is retried until it succeeds, and can only raise a warning.

// Path names an emergency path. It is the first part of its warnings' codes.
type Path string

// The emergency paths.
const (
	Promote  Path = "promote"
	Release  Path = "release"
	HandOver Path = "handover"
)

// The delay before a deferred step is retried starts at firstRetryDelay and doubles up to maxRetryDelay.
const (
	firstRetryDelay = time.Second
	maxRetryDelay   = 30 * time.Second
)

// deferredTimeout bounds one attempt, so that a step that hangs is reported and does not starve the steps after it.
const deferredTimeout = time.Minute

// ErrCannotStart is wrapped by a check that finds that the server would not start again, if it were stopped.
var ErrCannotStart = errors.New("the server could not start again")

// Func runs or checks a step. T is what the steps of one plan share, such as the server and the peer.
type Func[T any] func(ctx context.Context, arg T) error

// Step is one step of a plan.
type Step[T any] struct {
	name  string
	check Func[T] // nil: the step is deferred
	run   Func[T]
}

// Required declares a step without which the path does not serve correct data. check must have no side effects, and
// must fail whenever run would. The name is in snake_case and becomes part of a warning's code.
func Required[T any](name string, check, run Func[T]) Step[T] {
	if check == nil || run == nil {
		panic("emergency: required step " + name + " needs a check and an action")
	}
	return Step[T]{name: name, check: check, run: run}
}

// Deferred declares a step that can wait until clients are served. run must be idempotent.
func Deferred[T any](name string, run Func[T]) Step[T] {
	return Step[T]{name: name, run: run}
}

func (s Step[T]) required() bool { return s.check != nil }

// Plan is the list of steps of one path. It is safe for concurrent use.
type Plan[T any] struct {
	path  Path
	steps []Step[T]

	mu       sync.Mutex
	failures map[string]error // of deferred steps in the latest RunDeferred, by name
}

// NewPlan returns a plan whose steps run in the given order.
func NewPlan[T any](path Path, steps ...Step[T]) *Plan[T] {
	p := &Plan[T]{path: path}
	for _, s := range steps {
		p.steps = append(p.steps, withFaults(path, s))
	}
	return p
}

// Run runs the required steps and stops at the first that fails. It ignores the checks, because an attempt may
// succeed although a check was inconclusive.
func (p *Plan[T]) Run(ctx context.Context, arg T) error {
	for _, s := range p.steps {
		if !s.required() {
			continue
		}
		if err := s.run(ctx, arg); err != nil {
			return fmt.Errorf("step %s: %w", s.name, err)
		}
	}
	return nil
}

// Check is the dry run. It checks every required step and returns a warning for each that would fail.
func (p *Plan[T]) Check(ctx context.Context, arg T) []engine.Warning {
	var failed []engine.Warning
	for _, s := range p.steps {
		if !s.required() {
			continue
		}
		if err := s.check(ctx, arg); err != nil {
			failed = append(failed, p.path.Failed(s.name, err))
		}
	}
	return failed
}

// RunDeferred runs the deferred steps, and retries failed ones until all have succeeded or ctx is canceled. Call
// it on its own goroutine after Run has succeeded, and cancel ctx when the instance loses the role that Run gave
// it.
func (p *Plan[T]) RunDeferred(ctx context.Context, arg T) {
	failures := map[string]error{}
	p.mu.Lock()
	p.failures = failures
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		clear(failures)
	}()

	pending := p.steps
	for delay := firstRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		var again []Step[T]
		for _, s := range pending {
			if s.required() || ctx.Err() != nil {
				continue
			}
			attempt, cancel := context.WithTimeout(ctx, deferredTimeout)
			err := s.run(attempt, arg)
			cancel()
			p.mu.Lock()
			failures[s.name] = err
			p.mu.Unlock()
			if err != nil {
				again = append(again, s)
			}
		}
		if pending = again; len(pending) == 0 || clock.Sleep(ctx, delay) != nil {
			return
		}
	}
}

// DeferredWarnings returns a warning for each deferred step that has failed and is being retried.
func (p *Plan[T]) DeferredWarnings() []engine.Warning {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []engine.Warning
	for _, s := range p.steps {
		if err := p.failures[s.name]; err != nil {
			text := fmt.Sprintf("step %s after the %s failed and is being retried: %v", s.name, p.path.noun(), err)
			list = append(list, p.path.warnAboutStep(warning.DeferredStep, s.name, text, err))
		}
	}
	return list
}

// Failed returns the warning for a required step of this path whose check has failed.
func (p Path) Failed(step string, err error) engine.Warning {
	kind := warning.HandoverStep // A failover would still work.
	switch p {
	case Promote:
		kind = warning.PromoteStep
	case Release:
		kind = warning.ReleaseStep // The primary may still hand over, for example to escape a full disk.
	case HandOver:
	}
	return p.warnAboutStep(kind, step, fmt.Sprintf("a %s would fail: %v", p.noun(), err), err)
}

func (p Path) warnAboutStep(kind *warning.Kind, step, text string, err error) engine.Warning {
	w := kind.If(errors.Is(err, ErrCannotStart)).With(text, adviceOf(err).remedy)
	w.Code, w.Command = string(p)+"_"+step, adviceOf(err).command
	return w
}

func (p Path) noun() string {
	switch p {
	case Promote:
		return "promotion"
	case Release:
		return "release of commits that wait for a lost mirror"
	default:
		return "handover"
	}
}

// WithRemedy attaches a remedy to a step's error. It appears in the warning, not in the error's text.
func WithRemedy(err error, remedy string) error { return WithCommand(err, remedy, "") }

// WithCommand is [WithRemedy] with a command or statement that fixes the problem and can be copied as it is.
func WithCommand(err error, remedy, command string) error {
	if err == nil {
		return nil
	}
	return remedyError{error: err, remedy: remedy, command: command}
}

type remedyError struct {
	error
	remedy, command string
}

func (e remedyError) Unwrap() error { return e.error }

func adviceOf(err error) remedyError {
	e, _ := errors.AsType[remedyError](err)
	return e
}
