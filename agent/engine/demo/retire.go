package demo

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
)

// Retire stops a former mirror.
func (e *Engine) Retire(ctx context.Context, _ engine.Peer) (stopped bool, err error) {
	err = e.turn.Call(ctx, "stop the former mirror", func(ctx context.Context) error {
		p, err := e.findProcess()
		if err != nil || p == nil {
			return err
		}
		if st, err := e.queryStatus(ctx, p); err != nil || st.Primary {
			return err
		}
		stopped = true
		return e.stopProcess(ctx, p)
	})
	return stopped && err == nil, err
}
