//go:build linux

package upgrade

import (
	"context"
	"errors"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.OpenLoginLister = (*Engine)(nil)

// ListOpenLogins implements [engine.OpenLoginLister]. Like Observe, it leaves the instance alone during an upgrade.
func (e *Engine) ListOpenLogins(ctx context.Context) ([]engine.OpenLogin, error) {
	s := e.state.Load()
	if s.pending.Pending() {
		return nil, errPending
	}
	server, ok := s.server.(engine.OpenLoginLister)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return server.ListOpenLogins(ctx)
}
