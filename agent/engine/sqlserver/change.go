package sqlserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// ChangeTries is the number of attempts for a statement that fails with transient errors.
	ChangeTries = 3
	// changeRetryDelay is the wait between two attempts.
	changeRetryDelay = 200 * time.Millisecond
)

// Change is a statement and its target state, of type S.
type Change[S any] struct {
	Statement Statement
	// Statements replaces Statement for a change of several objects. It returns one for each object that still needs it.
	Statements func(S) []Statement
	Look       func(context.Context) (S, error)
	Reached    func(S) bool
	// Underway reports that the change is in progress, which extends the wait to target.recovery. It is nil for an
	// immediate change.
	Underway func(S) bool
	// MayPass reports whether an error is transient: the statement may succeed on a retry, or may already have
	// succeeded.
	MayPass func(error) bool
	// Patience is the timeout of one statement; 0 selects the client's default.
	Patience time.Duration
	// Unanswered is how long to poll for the effect of a statement that failed or got no response.
	Unanswered time.Duration
	// Shown describes a state that is not the target, for errors.
	Shown func(S) string
}

// Achieve sends a statement until the target state is read back. It sends nothing if an earlier agent or an
// operator has already made the change.
func Achieve[S any](ctx context.Context, i *Instance, client *Client, c Change[S]) (S, error) {
	var s S
	var last error
	for try := range ChangeTries {
		if try > 0 {
			if err := clock.Sleep(ctx, changeRetryDelay); err != nil {
				return s, err
			}
		}
		s, last = c.Look(ctx)
		if last == nil && c.Reached(s) {
			return s, nil
		}
		sent := last == nil && (c.Underway == nil || !c.Underway(s))
		statement := c.Statement
		if sent {
			statement, last = c.sendStatements(ctx, client, s)
		}
		if ctx.Err() != nil {
			return s, context.Cause(ctx)
		}
		if last != nil && !c.MayPass(last) {
			return s, last
		}
		timeout := i.Settle
		if last != nil {
			timeout = min(timeout, c.Unanswered)
		}
		var reached bool
		var err error
		if s, reached, err = c.awaitEffect(ctx, timeout, i.Config.Target.Recovery); err != nil || reached {
			return s, err
		}
		if last == nil && sent {
			last = fmt.Errorf("%s was acknowledged, and %s", statement.Text(), c.Shown(s))
		}
		if last == nil {
			last = errors.New(c.Shown(s))
		}
	}
	return s, fmt.Errorf("%w (tried %d times)", last, ChangeTries)
}

// sendStatements sends the statements that state s needs, without waiting for their effects, and stops at a
// permanent error. It returns the last statement sent.
func (c Change[S]) sendStatements(ctx context.Context, client *Client, s S) (last Statement, failure error) {
	statements := []Statement{c.Statement}
	if c.Statements != nil {
		statements = c.Statements(s)
	}
	for _, last = range statements {
		err := client.ExecWithTimeout(ctx, last, cmp.Or(c.Patience, commandTimeout))
		if err != nil && (!c.MayPass(err) || ClassOf(err) == ClassUnreachable) {
			return last, err
		}
		failure = cmp.Or(err, failure)
	}
	return last, failure
}

// awaitEffect polls until the change is visible or has timed out.
func (c Change[S]) awaitEffect(ctx context.Context, timeout, longest time.Duration) (S, bool, error) {
	begun := clock.Now()
	still := clock.Now()
	var s S
	for {
		seen, err := c.Look(ctx)
		if ctx.Err() != nil {
			return s, false, context.Cause(ctx)
		}
		if err == nil {
			s = seen
			switch {
			case c.Reached(s):
				return s, true, nil
			case c.Underway != nil && c.Underway(s):
				still = clock.Now()
			}
		}
		if clock.Since(still) > timeout || clock.Since(begun) > longest {
			return s, false, nil
		}
		if err := clock.Sleep(ctx, PollInterval); err != nil {
			return s, false, err
		}
	}
}
