//go:build linux

package postgres

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.PairAware = (*Engine)(nil)

// SetPaired tells the engine whether its instance belongs to a pair.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	if !paired {
		e.cancelDeferred()
	}
}

// lookUnpaired is lookAtServer without a lasting connection.
func (e *Engine) lookUnpaired(ctx context.Context, r *run, state *engine.State) error {
	err := e.lookAtServer(ctx, r, state)
	for _, s := range e.sessions() {
		s.disconnect(ctx)
	}
	return err
}
