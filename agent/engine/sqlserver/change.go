package sqlserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

const (
	// ChangeTries is how often a statement is sent whose failure may pass.
	ChangeTries = 3
	// changePause is between two tries.
	changePause = 200 * time.Millisecond
)

// Change is a statement, and the state S that it is for.
type Change[S any] struct {
	Statement Statement
	// Statements replaces Statement for a change of several objects. It returns one for each object that still needs it.
	Statements func(S) []Statement
	Look       func(context.Context) (S, error)
	Reached    func(S) bool
	// Underway says that the change goes on: it is waited for as long as a failover may take. nil: it takes no time.
	Underway func(S) bool
	// MayPass says of an error that the same statement may succeed in a moment, or has done so unseen.
	MayPass func(error) bool
	// Patience bounds one statement; 0: as the client does.
	Patience time.Duration
	// Unanswered is how long it is looked for the effect of a statement that failed or had no answer.
	Unanswered time.Duration
	// Shown says that something is still in a state.
	Shown func(S) string
}

// Achieve sends a statement until its state is read back. What was done already, by a former start of the agent or by a
// person, is not done again.
func Achieve[S any](ctx context.Context, i *Instance, client *Client, c Change[S]) (S, error) {
	var s S
	var last error
	for try := range ChangeTries {
		if try > 0 {
			if err := clock.Sleep(ctx, changePause); err != nil {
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
			statement, last = c.send(ctx, client, s)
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
		if s, reached, err = c.settled(ctx, timeout, i.Config.Target.Recovery); err != nil || reached {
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

// send sends the statements that state s needs, without waiting for their effects, and stops at an error that will not
// pass. It returns the last statement that was sent.
func (c Change[S]) send(ctx context.Context, client *Client, s S) (last Statement, failure error) {
	statements := []Statement{c.Statement}
	if c.Statements != nil {
		statements = c.Statements(s)
	}
	for _, last = range statements {
		err := client.Bounded(ctx, last, cmp.Or(c.Patience, commandTimeout))
		if err != nil && (!c.MayPass(err) || ClassOf(err) == ClassUnreachable) {
			return last, err
		}
		failure = cmp.Or(err, failure)
	}
	return last, failure
}

// settled waits until a change is seen, or is not to be expected any more.
func (c Change[S]) settled(ctx context.Context, timeout, longest time.Duration) (S, bool, error) {
	begun, still := now(), now()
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
				still = now()
			}
		}
		if now().Sub(still) > timeout || now().Sub(begun) > longest {
			return s, false, nil
		}
		if err := clock.Sleep(ctx, LookPause); err != nil {
			return s, false, err
		}
	}
}
