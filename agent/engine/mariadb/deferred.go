//go:build linux

package mariadb

import (
	"context"
	"sync"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// deferredWork is the goroutine that runs a plan's deferred steps. The zero value is ready to use.
type deferredWork struct {
	mu     sync.Mutex
	cancel context.CancelFunc
	done   chan struct{}
}

// start replaces any earlier work. The new work is canceled when run r exits.
func (d *deferredWork) start(ctx context.Context, e *Engine, r *process.Run, work func(context.Context)) {
	d.stop(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	stopped, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	d.cancel, d.done = cancel, done
	if !e.runInBackground(ctx, r, func(ctx context.Context) {
		defer close(done)
		defer context.AfterFunc(ctx, cancel)()
		work(stopped)
	}) {
		close(done)
	}
}

// interrupt cancels the work and returns a channel that is closed when it returns, or nil if none was started.
func (d *deferredWork) interrupt() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cancel != nil {
		d.cancel()
	}
	return d.done
}

// stop cancels the work and waits for its end, so that no step of one role runs in the next.
func (d *deferredWork) stop(ctx context.Context) {
	if done := d.interrupt(); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// stopDeferred stops all deferred work, because the instance is no longer the primary.
func (e *Engine) stopDeferred(ctx context.Context) {
	e.promoted.Store(nil)
	e.lossAccepted.Store(nil)
	e.afterPromote.stop(ctx)
	e.afterRelease.stop(ctx)
}
