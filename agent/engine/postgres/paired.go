//go:build linux

package postgres

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

var _ engine.PairAware = (*Engine)(nil)

// SetPaired tells the engine whether its instance belongs to a pair.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	if !paired {
		e.cancelDeferred()
	}
}

// observeUnpaired is observeServer without a persistent connection.
func (e *Engine) observeUnpaired(ctx context.Context, r *postmaster.Run, state *engine.State) error {
	err := e.observeServer(ctx, r, state)
	for _, s := range e.sessions() {
		s.Disconnect(ctx)
	}
	return err
}
