package fence

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const budget = 190 * time.Millisecond

// fixture is a fence with a virtual clock and a stop function supplied by the test.
type fixture struct {
	*Fence
	start time.Time
	stops atomic.Int32
	ended atomic.Int32
	last  atomic.Int64
}

func newFixture(t *testing.T, stop func(ctx context.Context) error) *fixture {
	t.Helper()
	b := &fixture{start: time.Now()}
	b.Fence = New(t.Context(), b.now, clock.Polling(b.now), budget, func(ctx context.Context) error {
		b.stops.Add(1)
		b.last.Store(int64(b.now()))
		return stop(ctx)
	}, func(string, error) { b.ended.Add(1) })
	return b
}

func (b *fixture) now() lease.Instant { return lease.Instant(time.Since(b.start)) + 1 }

func stopSucceeds(context.Context) error { return nil }

func TestEndsAtTheInstant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, stopSucceeds)
		defer b.Close()
		until := b.now().Add(2700 * time.Millisecond)
		b.Renew(until, false)
		time.Sleep(5 * time.Second)
		if b.stops.Load() != 1 || lease.Instant(b.last.Load()) != until || b.ended.Load() != 1 {
			t.Errorf("stopped %d times, last at %v, notified %d times; want once at %v",
				b.stops.Load(), b.last.Load(), b.ended.Load(), until)
		}
	})
}

func TestWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, stopSucceeds)
		defer b.Close()
		begun := false
		work := func(ctx context.Context) error {
			begun = true
			<-ctx.Done()
			return context.Cause(ctx)
		}
		if err := b.Within(t.Context(), work); !errors.Is(err, ErrEnded) || begun {
			t.Errorf("before any lease: started %t, %v", begun, err)
		}
		b.Renew(b.now().Add(time.Second), false)
		before := time.Now()
		if err := b.Within(t.Context(), work); !errors.Is(err, ErrEnded) || time.Since(before) != time.Second {
			t.Errorf("ended with %v after %v, want %v after 1s", err, time.Since(before), ErrEnded)
		}
		begun = false
		if err := b.Within(t.Context(), work); !errors.Is(err, ErrEnded) || begun {
			t.Errorf("after expiry: started %t, %v", begun, err)
		}
		b.Renew(0, true)
		go func() {
			time.Sleep(time.Second)
			_ = b.Shut(t.Context())
		}()
		if err := b.Within(t.Context(), work); !errors.Is(err, ErrEnded) {
			t.Errorf("shut: %v", err)
		}
	})
}

// A lease may expire on the clock just before the timer fires, especially after the process was paused.
func TestWithinChecksTheClock(t *testing.T) {
	now := lease.Instant(100)
	f := &Fence{clock: func() lease.Instant { return now }, armed: true, until: 100}
	err := f.Within(t.Context(), func(context.Context) error { t.Error("begun"); return nil })
	if !errors.Is(err, ErrEnded) {
		t.Error(err)
	}
}

func TestShutTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		b := newFixture(t, func(context.Context) error { <-release; return nil })
		b.Renew(0, true)
		before := time.Now()
		if err := b.Shut(t.Context()); err == nil || time.Since(before) > 2*budget {
			t.Errorf("shut: %v after %v", err, time.Since(before))
		}
		time.Sleep(time.Minute)
		if n := b.stops.Load(); n > maxStops {
			t.Errorf("%d concurrent stops", n)
		}
		close(release)
		synctest.Wait()
		b.Close()
	})
}

// The agent cannot observe a hung database, so the fence itself must retry.
func TestFailedStopIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var works atomic.Bool
		b := newFixture(t, func(context.Context) error {
			if works.Load() {
				return nil
			}
			return errors.New("disk does not answer")
		})
		defer b.Close()
		b.Renew(b.now().Add(time.Second), false)
		time.Sleep(3 * time.Second)
		failed := b.stops.Load()
		if failed < 2 || b.ended.Load() != 1 {
			t.Errorf("tried %d times, notified %d times", failed, b.ended.Load())
		}
		works.Store(true)
		time.Sleep(3 * time.Second)
		if n := b.stops.Load() - failed; n != 1 {
			t.Errorf("stopped %d times once it worked, want 1", n)
		}
	})
}

func TestRenewalCancelsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, func(context.Context) error { return errors.New("disk does not answer") })
		defer b.Close()
		_ = b.Shut(t.Context())
		b.Renew(0, true)
		time.Sleep(time.Second)
		if n := b.stops.Load(); n != 1 {
			t.Errorf("stopped %d times with a lease, want 1", n)
		}
	})
}
