// Package fence cuts clients off when the write lease expires (docs/reference/fencing.md). The agent sets a
// deadline; if it passes without a renewal, the fence stops service regardless of the rest of the agent.
//
// [Fence] is the level "engine": a goroutine with its own timer stops the database. It does not depend on the
// agent's loop or disk, but fails if the agent is killed or frozen. [Kernel] works even then. The gate and the
// watchdog are separate packages.
package fence

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/clock"
)

// Level names how service is ended, from the strongest to the weakest that an agent has.
type Level string

// The levels beside [LevelKernel], from the strongest to the weakest.
const (
	// LevelGate: clients have no other way than through the agent's gate, which is closed when the agent is dead.
	LevelGate Level = "gate"
	// LevelWatchdog: what watches over the agent ends it when it hangs, and then the database.
	LevelWatchdog Level = "watchdog"
	// LevelEngine stops the database process from within the agent's process.
	LevelEngine Level = "engine"
)

// ErrEnded means that there is no valid write lease.
var ErrEnded = errors.New("there is no right to serve")

// Fence ends service when the lease ends: the level "engine".
type Fence struct {
	ctx    context.Context           // the process's; an end of it must not keep the fence from stopping the database
	clock  func() hold.Instant       // of the host's boot time
	alarm  clock.Alarm[hold.Instant] // by it
	budget time.Duration
	stop   func(ctx context.Context) error
	onEnd  func(why string, err error)

	mu      sync.Mutex
	until   hold.Instant
	endless bool
	armed   bool                    // clients may be in
	owed    bool                    // service was to be ended and stop has failed
	sleeps  hold.Instant            // when the goroutine next wakes by itself
	cut     context.CancelCauseFunc // of the work that Within runs
	stops   chan struct{}           // one token for each call of stop that runs
	wake    chan struct{}
	done    chan struct{}
	ended   sync.WaitGroup
}

// New starts a fence that calls stop, which must end service within budget. The alarm is by the clock, and the fence
// stops it. onEnd is called from the fence's goroutine each time a lease ran out, after stop returned; it must not
// block.
func New(ctx context.Context, clock func() hold.Instant, alarm clock.Alarm[hold.Instant], budget time.Duration,
	stop func(context.Context) error, onEnd func(why string, err error),
) *Fence {
	f := &Fence{
		ctx: ctx, clock: clock, alarm: alarm, budget: budget, stop: stop, onEnd: onEnd,
		stops: make(chan struct{}, maxStops), wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
	f.ended.Go(f.run)
	return f
}

// Renew lets clients in until the instant, or without end if endless. It never shortens what Shut ended: after Shut
// only a later Renew opens again.
func (f *Fence) Renew(until hold.Instant, endless bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until, f.endless, f.armed, f.owed = until, endless, true, false
	if !endless && until < f.sleeps {
		f.wakeLoop()
	}
}

func (f *Fence) wakeLoop() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Shut ends service now and returns when it has ended.
func (f *Fence) Shut(ctx context.Context) error {
	f.disarm()
	return f.stopService(ctx)
}

// Within runs work, which opens the database or needs it open, only while the lease is valid. It cancels work's
// context with [ErrEnded] before stopping service. Otherwise work delayed by a paused process or slow disk could
// reopen a fenced database. Calls must not overlap.
func (f *Fence) Within(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	f.mu.Lock()
	if !f.armed || !f.endless && f.clock() >= f.until {
		f.mu.Unlock()
		return ErrEnded
	}
	f.cut = cancel
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		f.cut = nil
		f.mu.Unlock()
	}()
	return work(ctx)
}

// disarm is done before stop is called, so that nothing can begin behind its back.
func (f *Fence) disarm() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.armed = false
	if f.cut != nil {
		f.cut(ErrEnded)
	}
}

// maxStops bounds the calls of stop that run at a time: two are usual, when the loop and this fence's timer
// notice the end of a right together; more only pile up where stop does not return.
const maxStops = 4

// stopService calls stop with a timeout, so that one hung database cannot make the leases of all others expire.
func (f *Fence) stopService(ctx context.Context) error {
	select {
	case f.stops <- struct{}{}:
	default:
		f.setStopPending(true)
		return fmt.Errorf("%d former attempts to end service still run", maxStops)
	}
	ctx, cancel := context.WithTimeout(ctx, f.budget)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- f.stop(ctx)
		<-f.stops
	}()
	timeout := time.NewTimer(2 * f.budget)
	defer timeout.Stop()
	select {
	case err := <-ended:
		f.setStopPending(err != nil)
		return err
	case <-timeout.C:
		f.setStopPending(true)
		return fmt.Errorf("the database has not been stopped after %v", 2*f.budget)
	}
}

// setStopPending notes whether service is still to be ended; not if it was allowed again meanwhile.
func (f *Fence) setStopPending(yes bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.owed
	if f.owed = yes && !f.armed; f.owed && !before {
		f.wakeLoop()
	}
}

func (f *Fence) isStopPending() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.owed
}

// Close stops the fence's own goroutine and leaves service as it is.
func (f *Fence) Close() {
	close(f.done)
	f.ended.Wait()
}

// stopRetryInterval is the pause between two attempts to end service where stop fails.
const stopRetryInterval = 100 * time.Millisecond

// run is the fence's goroutine: it sleeps until the lease ends and then ends service.
func (f *Fence) run() {
	defer f.alarm.Stop()
	for {
		if f.hasExpired() {
			f.handleExpiry()
			continue
		}
		if f.isStopPending() {
			// The rest of the agent asks again only when it sees the database serve, and one that hangs is not seen.
			_ = f.stopService(context.WithoutCancel(f.ctx))
		}
		f.alarm.Set(f.nextWakeup())
		select {
		case <-f.alarm.Rings():
		case <-f.wake:
		case <-f.done:
			return
		}
	}
}

// hasExpired reports whether the lease has run out.
func (f *Fence) hasExpired() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.armed && !f.endless && f.clock() >= f.until
}

// nextWakeup returns when the goroutine must next run. A renewal that extends the lease need not wake it.
func (f *Fence) nextWakeup() hold.Instant {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.owed:
		f.sleeps = f.clock().Add(stopRetryInterval)
	case f.armed && !f.endless:
		f.sleeps = f.until
	default:
		f.sleeps = hold.Never
	}
	return f.sleeps
}

// handleExpiry disarms before it stops: a renewal that comes while the database is being stopped is for a
// database that its sender has yet to start again.
func (f *Fence) handleExpiry() {
	f.disarm()
	err := f.stopService(context.WithoutCancel(f.ctx))
	f.onEnd("the right to serve has run out", err)
}
