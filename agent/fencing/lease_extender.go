package fencing

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

const (
	// endlessLease is the length of each extension for a primary that needs no lease. If its agent is killed, a
	// restarted agent has this long to take over.
	endlessLease = 30 * time.Second
	// extendInterval is how often that extension is repeated.
	extendInterval = 5 * time.Second
	// extendTimeout bounds one attempt, so that a late extension cannot outlast the lease.
	extendTimeout = time.Second
)

// leaseExtender passes the write lease to an engine that fences itself on expiry ([engine.TimedFence]). It has
// its own goroutine, so a slow database cannot block the loop.
type leaseExtender struct {
	fence engine.TimedFence // nil: the engine has none
	clock func() lease.Instant
	log   *slog.Logger
	wake  chan struct{}

	mu    sync.Mutex
	right lease.Renew // zero: none
}

func newExtender(eng engine.Engine, clock func() lease.Instant, log *slog.Logger) *leaseExtender {
	x := &leaseExtender{clock: clock, log: log, wake: make(chan struct{}, 1)}
	x.fence, _ = eng.(engine.TimedFence)
	return x
}

// renewLease passes on a lease that the loop has renewed.
func (x *leaseExtender) renewLease(r lease.Renew) { x.setLease(r) }

// stopRenewing lets the last extension expire.
func (x *leaseExtender) stopRenewing() { x.setLease(lease.Renew{}) }

func (x *leaseExtender) setLease(r lease.Renew) {
	if x.fence == nil {
		return
	}
	x.mu.Lock()
	x.right = r
	x.mu.Unlock()
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// remainingLease returns the time left on the lease, or 0 if there is none.
func (x *leaseExtender) remainingLease() time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.right == lease.Renew{}:
		return 0
	case x.right.Endless:
		return endlessLease
	default:
		return max(0, x.right.Until.Sub(x.clock()))
	}
}

// run extends the engine's lease until ctx is canceled.
func (x *leaseExtender) run(ctx context.Context) {
	if x.fence == nil {
		return
	}
	ticker := time.NewTicker(extendInterval)
	defer ticker.Stop()
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.wake:
		case <-ticker.C:
		}
		left := x.remainingLease()
		if left <= 0 {
			continue
		}
		try, cancel := context.WithTimeout(ctx, min(extendTimeout, left))
		err := x.fence.Extend(try, left)
		cancel()
		if err != nil && !failing && ctx.Err() == nil {
			x.log.WarnContext(ctx, "could not extend the engine's own lease; retrying", "error", err)
		}
		failing = err != nil
	}
}
