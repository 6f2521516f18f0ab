package turn

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
)

// Looks lets one look at an instance at a time go on. It is made by [NewLooks].
type Looks chan struct{}

// NewLooks is for an instance at which nobody looks.
func NewLooks() Looks { return make(Looks, 1) }

// Look returns what look has seen, or when ctx ends. A look also reads files: if their disk hangs, the look stays
// behind and the caller does not, and no second one is sent after it.
func (l Looks) Look(ctx context.Context, look func(context.Context) (engine.State, error)) (engine.State, error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return engine.State{}, fmt.Errorf("look at the instance: an earlier look has not ended: %w", ctx.Err())
	}
	type seen struct {
		state engine.State
		err   error
	}
	result := make(chan seen, 1)
	go func() {
		defer func() { <-l }()
		state, err := look(ctx)
		result <- seen{state, err}
	}()
	select {
	case s := <-result:
		return s.state, s.err
	case <-ctx.Done():
		return engine.State{}, fmt.Errorf("look at the instance: %w", ctx.Err())
	}
}
