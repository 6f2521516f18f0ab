//go:build linux

package postgres

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.PairAware = (*Engine)(nil)

// unpairedPollInterval is how often an instance that is in no pair is queried. Each query costs the server a process.
const unpairedPollInterval = 2 * time.Second

// SetPaired tells the engine whether its instance belongs to a pair.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	if !paired {
		e.cancelDeferred()
	}
}

// unpairedState is the last result of lookUnpaired. It belongs to the look, of which there is one at a time.
type unpairedState struct {
	state engine.State
	at    time.Time
}

// lookUnpaired is lookAtServer without a lasting connection.
func (e *Engine) lookUnpaired(ctx context.Context, r *run, state *engine.State) error {
	defer func() {
		for _, s := range e.sessions() {
			s.disconnect(ctx)
		}
	}()
	last := &e.lastUnpaired
	if last.state.Run == r.ID && last.state.Role != engine.RoleNone && since(last.at) < unpairedPollInterval {
		*state = last.state
		return nil
	}
	err := e.lookAtServer(ctx, r, state)
	if err == nil {
		*last = unpairedState{state: *state, at: now()}
	}
	return err
}
