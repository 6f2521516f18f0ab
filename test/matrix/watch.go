package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// watch polls the pair's record. A pair that still appears armed because the fault is undetected must not count
// as recovered.
type watch struct {
	cancel context.CancelFunc
	ended  sync.WaitGroup

	mu    sync.Mutex
	since time.Time // armed without a break; zero: not armed, or not known
}

// pollInterval is short enough for a figure that is measured in seconds.
const pollInterval = 200 * time.Millisecond

func watchPair(ctx context.Context, f *fleet.Fleet, pair string) *watch {
	ctx, cancel := context.WithCancel(ctx)
	w := &watch{cancel: cancel}
	w.ended.Go(func() {
		for ctx.Err() == nil {
			p, err := f.Get(ctx, pair)
			w.recordState(time.Now(), err == nil && fleet.Armed(p))
			_ = clock.Sleep(ctx, pollInterval)
		}
	})
	return w
}

func (w *watch) recordState(now time.Time, armed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !armed:
		w.since = time.Time{}
	case w.since.IsZero():
		w.since = now
	}
}

func (w *watch) armedSince() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.since
}

func (w *watch) stop() {
	w.cancel()
	w.ended.Wait()
}

const (
	// stablePeriod is how long a pair must stay armed: longer than a lease and a mirror timeout.
	stablePeriod = 4 * time.Second
	// rearmTimeout bounds the wait for the pair to be armed again.
	rearmTimeout = 3 * redundancyLimit
)

// armedFrom waits until the pair is stably armed and returns how long after the repair that began. It stops the
// watch.
func (w *watch) armedFrom(ctx context.Context, repaired time.Time) (time.Duration, error) {
	defer w.stop()
	for ; ; time.Sleep(pollInterval) {
		now, since := time.Now(), w.armedSince()
		if !since.IsZero() && now.Sub(since) >= stablePeriod && now.Sub(repaired) >= stablePeriod {
			return max(0, since.Sub(repaired)), nil
		}
		if now.Sub(repaired) > rearmTimeout || ctx.Err() != nil {
			return 0, fmt.Errorf("the pair was not armed within %v of the repair", rearmTimeout)
		}
	}
}
