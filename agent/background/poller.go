package background

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Status tells whether a poller's result can be trusted.
type Status int

// Values of Status.
const (
	Pending Status = iota // no round has finished for this subject; the result is the zero value
	Current
	Stale // a round hangs or is overdue; the result is the last one, if there is any
)

// Check describes a periodic check. Its limits, but not its interval, follow the profile ([engine.ScaleTimeout]).
type Check[T any] struct {
	// Subject identifies what is checked, such as a server's run and role. A result for another subject is discarded.
	Subject string
	// Interval is the time from the end of one round to the start of the next.
	Interval time.Duration
	// Timeout cancels a round, and StaleTimeout is how long a round may take before the status is Stale.
	Timeout, StaleTimeout time.Duration
	// MaxAge, unless 0, is how long a result is Current from its round's start, and how long a new subject is Pending.
	// Interval then counts from a round's start too, so that a slow round does not use up the next one's time.
	MaxAge time.Duration

	Start Starter
	Run   func(context.Context) T
}

// Poller keeps the latest result of a check, of which it runs one round at a time.
type Poller[T any] struct {
	mu      sync.Mutex
	subject *subject[T]
	running time.Time // start of the running round; zero if none
	expired bool
}

type subject[T any] struct {
	name    string
	since   time.Time // when it was first seen
	checked time.Time // from when Interval and MaxAge count; zero without a result
	result  T
}

// Latest returns the latest result without waiting, and starts the next round if one is due. Call it with every health
// check. The caller must not modify the result.
func (p *Poller[T]) Latest(ctx context.Context, c Check[T]) (T, Status) {
	c.Timeout = engine.ScaleTimeout(ctx, c.Timeout)
	c.StaleTimeout = engine.ScaleTimeout(ctx, c.StaleTimeout)
	c.MaxAge = engine.ScaleTimeout(ctx, c.MaxAge)
	p.mu.Lock()
	defer p.mu.Unlock()
	now := clock.Now()
	if p.subject == nil || p.subject.name != c.Subject {
		p.subject = &subject[T]{name: c.Subject, since: now}
	}
	s := p.subject
	due := p.expired || now.Sub(s.checked) >= c.Interval
	if p.running.IsZero() && due && c.Start(ctx, func(ctx context.Context) { p.runRound(ctx, c, s) }) {
		p.running = now
		p.expired = false
	}
	switch ages := c.MaxAge > 0; {
	case ages && s.checked.IsZero() && now.Sub(s.since) <= c.MaxAge:
		return s.result, Pending
	case ages && now.Sub(s.checked) > c.MaxAge, !p.running.IsZero() && now.Sub(p.running) > c.StaleTimeout:
		return s.result, Stale
	case s.checked.IsZero():
		return s.result, Pending
	}
	return s.result, Current
}

func (p *Poller[T]) runRound(ctx context.Context, c Check[T], s *subject[T]) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	result := c.Run(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	s.result = result
	s.checked = clock.Now()
	if c.MaxAge > 0 {
		s.checked = p.running
	}
	p.running = time.Time{}
}

// Expire makes another round due, even if one is running.
func (p *Poller[T]) Expire() { p.Amend(func(result T) T { return result }) }

// Amend is Expire that also replaces the result, for a caller that knows a part of it to be outdated.
func (p *Poller[T]) Amend(change func(T) T) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expired = true
	if p.subject != nil {
		p.subject.result = change(p.subject.result)
	}
}
