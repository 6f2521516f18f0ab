// Package background runs the work that must not block a health check: goroutines that end with a server or with their
// engine, and periodic checks whose result can be pending or stale. It cannot end work that ignores its context, such
// as a read from a hung disk. All zero values are ready to use and safe for concurrent use.
package background

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// closeTimeout bounds the wait for work that a hung disk may block forever.
const closeTimeout = time.Second

// Tasks owns the goroutines of one engine.
type Tasks struct {
	mu      sync.Mutex
	closed  bool
	closing chan struct{}
	workers sync.WaitGroup
	running atomic.Int32
}

// Go runs work in a goroutine, or returns false after Close. The work keeps the values of ctx and outlives it. It is
// canceled by Close, and when until is closed, which usually means that the server has exited. until may be nil.
func (t *Tasks) Go(ctx context.Context, until <-chan struct{}, work func(context.Context)) bool {
	closing := t.Closing()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	t.running.Add(1)
	t.workers.Go(func() {
		defer t.running.Add(-1)
		defer cancel()
		work(ctx)
	})
	t.workers.Go(func() {
		defer cancel()
		select {
		case <-until:
		case <-closing:
		case <-ctx.Done():
		}
	})
	return true
}

// IsIdle reports whether all work has returned.
func (t *Tasks) IsIdle() bool { return t.running.Load() == 0 }

// Starter runs work in a goroutine whose context outlives ctx, or returns false if it cannot do so now.
type Starter func(ctx context.Context, work func(context.Context)) bool

// Until returns Go with its until argument bound.
func (t *Tasks) Until(until <-chan struct{}) Starter {
	return func(ctx context.Context, work func(context.Context)) bool { return t.Go(ctx, until, work) }
}

// Closing returns a channel that Close closes.
func (t *Tasks) Closing() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closingLocked()
}

func (t *Tasks) closingLocked() chan struct{} {
	if t.closing == nil {
		t.closing = make(chan struct{})
	}
	return t.closing
}

// Close cancels all work and refuses more. It reports whether this was the first call.
func (t *Tasks) Close() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.closed = true
	close(t.closingLocked())
	return true
}

// Wait gives the work a short time to return after Close.
func (t *Tasks) Wait(log *slog.Logger) {
	ended := make(chan struct{})
	go func() { t.workers.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(closeTimeout):
		log.Warn("background work has not finished; a disk may be hung")
	}
}

// Job is work of which one instance runs at a time, such as a plan's deferred steps.
type Job struct {
	mu     sync.Mutex
	cancel context.CancelFunc
	done   chan struct{}
}

// Start cancels the earlier work, and runs work once that has returned. It does not wait.
func (j *Job) Start(ctx context.Context, start Starter, work func(context.Context)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	earlier := j.done
	done := make(chan struct{})
	if earlier != nil {
		j.cancel()
	}
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	j.cancel = cancel
	if start(ctx, func(ctx context.Context) {
		defer close(done)
		defer context.AfterFunc(ctx, cancel)()
		if earlier != nil {
			<-earlier
		}
		work(own)
	}) {
		j.done = done
	}
}

// Cancel cancels the work without waiting.
func (j *Job) Cancel() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.cancel != nil {
		j.cancel()
	}
}

// Done returns a channel that is closed when the latest work has returned, or nil if none was started.
func (j *Job) Done() <-chan struct{} {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.done
}

// Stop cancels the work and waits for its end, so that no step of one role runs in the next. It returns false if ctx
// ends first.
func (j *Job) Stop(ctx context.Context) bool {
	j.Cancel()
	if done := j.Done(); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
