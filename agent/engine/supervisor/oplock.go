package supervisor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file serializes the calls that change an instance, and lets a fence cancel the running call.

// refusalDelay slows the calls that a fence refuses. The agent repeats them immediately, and would otherwise keep a
// CPU busy for as long as a server on a hung disk cannot be killed.
const refusalDelay = 10 * time.Millisecond

// OpLock is the call lock of one instance. Use [NewOpLock] to create one.
type OpLock struct {
	held chan struct{}

	mu      sync.Mutex // never held while waiting
	cancel  context.CancelCauseFunc
	fencing int
	closed  error // why calls are rejected; nil while open
}

// NewOpLock returns an unlocked Turn.
func NewOpLock() *OpLock { return &OpLock{held: make(chan struct{}, 1)} }

// Call runs work as the only call that changes the instance. It ends with [engine.ErrFenced] when the instance is
// fenced.
func (t *OpLock) Call(ctx context.Context, doing string, work func(context.Context) error) error {
	select {
	case t.held <- struct{}{}:
		defer func() { <-t.held }()
	case <-ctx.Done():
		return fmt.Errorf("%s: wait for the previous call: %w", doing, context.Cause(ctx))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t.mu.Lock()
	closed := t.closed
	fencing := t.fencing > 0
	t.cancel = cancel
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		t.cancel = nil
		t.mu.Unlock()
	}()
	switch {
	case closed != nil:
		return fmt.Errorf("%s: %w", doing, closed)
	case fencing:
		_ = clock.Sleep(ctx, refusalDelay) // The call is refused even if ctx ends first.
		return fmt.Errorf("%s: %w", doing, engine.ErrFenced)
	}
	err := work(ctx)
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		// The fence undoes anything that work achieved.
		if err != nil && !errors.Is(err, engine.ErrFenced) {
			return fmt.Errorf("%s: %w: %w", doing, engine.ErrFenced, err)
		}
		return fmt.Errorf("%s: %w", doing, engine.ErrFenced)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", doing, err)
	}
	return nil
}

// Fence cancels the running call and rejects new calls until done is called.
func (t *OpLock) Fence() (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fencing++
	if t.cancel != nil {
		t.cancel(engine.ErrFenced)
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.fencing--
	}
}

// Fencing reports whether a fence is in progress.
func (t *OpLock) Fencing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fencing > 0
}

// Close rejects all further calls.
func (t *OpLock) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = errors.New("the engine is closed")
}

// Abort cancels the running call and rejects all further calls, with the given cause.
func (t *OpLock) Abort(cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = cause
	if t.cancel != nil {
		t.cancel(cause)
	}
}
