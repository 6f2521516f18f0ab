package supervisor

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
)

// HealthChecks serializes the health checks of an instance. Use [NewHealthChecks] to create one.
type HealthChecks chan struct{}

// NewHealthChecks returns an idle HealthChecks.
func NewHealthChecks() HealthChecks { return make(HealthChecks, 1) }

// Look runs a health check and returns its result, or an error once ctx is done. A check that is stuck on a hung
// disk keeps running in the background, and no other starts until it returns.
func (l HealthChecks) Look(
	ctx context.Context, check func(context.Context) (engine.State, error),
) (engine.State, error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return engine.State{}, fmt.Errorf("check the instance: the previous health check is still running: %w", ctx.Err())
	}
	type seen struct {
		state engine.State
		err   error
	}
	result := make(chan seen, 1)
	go func() {
		defer func() { <-l }()
		state, err := check(ctx)
		result <- seen{state, err}
	}()
	select {
	case s := <-result:
		return s.state, s.err
	case <-ctx.Done():
		return engine.State{}, fmt.Errorf("check the instance: %w", ctx.Err())
	}
}
