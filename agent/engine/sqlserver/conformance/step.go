package conformance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// progressInterval is how often a long wait prints what it is waiting for.
	progressInterval = 15 * time.Second
	// attemptTimeout bounds one query of a wait, so that a lost connection does not use up the whole step.
	attemptTimeout = 15 * time.Second
)

// step is one part of a check. Its context ends after Options.Timeout.
type step = func(ctx context.Context) error

// do runs steps in order and stops at the first error.
func (r *run) do(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		bounded, cancel := context.WithTimeout(ctx, r.Timeout)
		err := s(bounded)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// all combines steps into one, which share one timeout.
func (r *run) all(steps ...step) step {
	return func(ctx context.Context) error { return r.do(ctx, steps...) }
}

// finalError ends a retry at once.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// retry repeats attempt until it succeeds, returns a finalError, or ctx ends.
func (r *run) retry(ctx context.Context, what string, attempt step) error {
	elapsed := startStopwatch()
	nextProgress := progressInterval
	var last error
	for {
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		if _, final := errors.AsType[finalError](err); final {
			return fmt.Errorf("%s: %w", what, err)
		}
		// An attempt that was cut short by the deadline explains less than the one before it.
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if elapsed() > nextProgress {
			nextProgress += progressInterval
			r.printProgress("%s: still waiting after %v: %v", what, elapsed().Round(time.Second), last)
		}
		if clock.Sleep(ctx, r.Second/5) != nil {
			return fmt.Errorf("%s: gave up after %v: %w", what, elapsed(), last)
		}
	}
}

// await returns a step that polls a condition until it holds.
func (r *run) await(what string, condition step) step {
	return func(ctx context.Context) error { return r.retry(ctx, what, withTimeout(attemptTimeout, condition)) }
}

// withTimeout gives a step a shorter timeout.
func withTimeout(timeout time.Duration, s step) step {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return s(ctx)
	}
}

// timed adds the duration of a step to the answer; format has one %v.
func (r *run) timed(format string, s step) step {
	return func(ctx context.Context) error {
		elapsed := startStopwatch()
		if err := s(ctx); err != nil {
			return err
		}
		r.addFinding(format, elapsed())
		return nil
	}
}

// seconds converts seconds on the servers' clocks to a duration.
func (r *run) seconds(n int) time.Duration { return time.Duration(n) * r.Second }

// runEvery calls f at every interval, in a goroutine, until stop is called or ctx ends. stop waits for the last call.
func runEvery(ctx context.Context, interval time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			f(ctx)
			if clock.Sleep(ctx, interval) != nil {
				return
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// statementsFor returns one statement for each name.
func statementsFor[S any](names []string, statement func(string) S) []S {
	statements := make([]S, len(names))
	for i, name := range names {
		statements[i] = statement(name)
	}
	return statements
}

func sleepStep(d time.Duration) step {
	return func(ctx context.Context) error { return clock.Sleep(ctx, d) }
}

// holdsWithin polls a condition for that many seconds. The last poll begins after them, however slow the others were.
func (r *run) holdsWithin(ctx context.Context, seconds int, condition step) bool {
	condition = withTimeout(attemptTimeout, condition)
	return withTimeout(r.seconds(seconds), r.await("wait", condition))(ctx) == nil || condition(ctx) == nil
}
