// Package fence cuts clients off when the write lease expires (docs/reference/fencing.md). The agent sets a
// deadline; if it passes without a renewal, the fence stops service regardless of the rest of the agent.
//
// [Fence] acts at every level: a goroutine with its own timer stops the database. It does not depend on the
// agent's loop or disk, but fails if the agent is killed or frozen. [Kernel] works even then. The gate and the
// watchdog process are separate packages.
//
// The kernel's rules exempt the partner's address, so that replication outlasts the lease. A program on the new
// primary's host could therefore reach a fenced old primary, so that host blocks its own programs and forwarded
// traffic from the partner's database. Only the agent may connect. The rules cover one port in one network
// namespace, so that they block no other service.
//
// The kernel accepts a request to open a port only within 100 ms of its preparation, so an agent that was suspended
// in between cannot apply an expired lease. The lease's safety margin covers that time. A port that is open without
// expiry gets its timeout back, confirmed by the kernel, before the agent asks the witness to arm the pair.
//
// Withholding drops only packets with data, so keepalives end no session. Before a fenced port opens again, the
// sockets that still hold answers are destroyed. Without CONFIG_INET_DIAG_DESTROY, the port instead stays closed
// until the fence has reset them: about 5 s with the default profile, 16 s with "patient", and 21 s after a restart
// of the agent.
package fence

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Level names a fencing mechanism.
type Level string

// The levels other than [LevelKernel], from the strongest to the weakest.
const (
	// LevelGate means that clients can connect only through the agent's gate, which closes when the agent dies.
	LevelGate Level = "gate"
	// LevelWatchdog means that a process other than the agent stops the database.
	LevelWatchdog Level = "watchdog"
	// LevelNone means that the fences have failed, and only the agent itself would stop the database. A pair is not
	// armed while its primary has this level.
	LevelNone Level = "none"
)

// ErrEnded means that there is no valid write lease.
var ErrEnded = errors.New("there is no valid write lease")

// Fence stops service when the lease expires.
type Fence struct {
	ctx    context.Context            // of the process; its cancellation must not prevent stopping the database
	clock  func() lease.Instant       // reads the boot-time clock
	alarm  clock.Alarm[lease.Instant] // on the same clock
	budget time.Duration
	stop   func(ctx context.Context) error
	onEnd  func(why string, err error)

	mu          sync.Mutex
	until       lease.Instant
	endless     bool
	armed       bool                    // clients may be connected
	stopPending bool                    // stop has failed and must be retried
	wakeAt      lease.Instant           // the goroutine's next scheduled wakeup
	cancelWork  context.CancelCauseFunc // cancels the work that Within runs
	stops       chan struct{}           // one token per running call of stop
	wake        chan struct{}
	done        chan struct{}
	ended       sync.WaitGroup
}

// New starts a fence that calls stop, which must stop service within budget. The alarm must use the given clock,
// and the fence takes ownership of it. onEnd is called on the fence's goroutine after each lease expiry, once
// stop has returned. It must not block.
func New(ctx context.Context, clock func() lease.Instant, alarm clock.Alarm[lease.Instant], budget time.Duration,
	stop func(context.Context) error, onEnd func(why string, err error),
) *Fence {
	f := &Fence{
		ctx: ctx, clock: clock, alarm: alarm, budget: budget, stop: stop, onEnd: onEnd,
		stops: make(chan struct{}, maxStops), wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
	f.ended.Go(f.run)
	return f
}

// Renew admits clients until the given instant, or indefinitely if endless is set. After Shut, only a later Renew
// admits them again.
func (f *Fence) Renew(until lease.Instant, endless bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until = until
	f.endless = endless
	f.armed = true
	f.stopPending = false
	if !endless && until < f.wakeAt {
		f.wakeLoop()
	}
}

func (f *Fence) wakeLoop() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Shut stops service now and waits until it has stopped.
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
	if !f.armed || (!f.endless && f.clock() >= f.until) {
		f.mu.Unlock()
		return ErrEnded
	}
	f.cancelWork = cancel
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		f.cancelWork = nil
		f.mu.Unlock()
	}()
	return work(ctx)
}

// disarm must precede the call of stop, so that no new work can start meanwhile.
func (f *Fence) disarm() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.armed = false
	if f.cancelWork != nil {
		f.cancelWork(ErrEnded)
	}
}

// maxStops limits concurrent calls of stop. Two are normal, when the agent's loop and the fence's timer both
// notice an expiry. More accumulate only if stop hangs.
const maxStops = 4

// stopService calls stop with a timeout, so that one hung database cannot make the leases of all others expire.
func (f *Fence) stopService(ctx context.Context) error {
	select {
	case f.stops <- struct{}{}:
	default:
		f.setStopPending(true)
		return fmt.Errorf("%d earlier attempts to stop the database are still running", maxStops)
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

// setStopPending records whether stop must be retried. A renewal in the meantime cancels the retry.
func (f *Fence) setStopPending(yes bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.stopPending
	f.stopPending = yes && !f.armed
	if f.stopPending && !before {
		f.wakeLoop()
	}
}

func (f *Fence) isStopPending() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stopPending
}

// Close stops the fence's own goroutine and leaves service as it is.
func (f *Fence) Close() {
	close(f.done)
	f.ended.Wait()
}

// stopRetryInterval is the delay before retrying a failed stop.
const stopRetryInterval = 100 * time.Millisecond

// run is the fence's goroutine. It sleeps until the lease expires and then stops service.
func (f *Fence) run() {
	defer f.alarm.Stop()
	for {
		if f.hasExpired() {
			f.handleExpiry()
			continue
		}
		if f.isStopPending() {
			// The rest of the agent retries only if it sees the database accept writes, so it would miss a hung one.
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
func (f *Fence) nextWakeup() lease.Instant {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.stopPending:
		f.wakeAt = f.clock().Add(stopRetryInterval)
	case f.armed && !f.endless:
		f.wakeAt = f.until
	default:
		f.wakeAt = lease.Never
	}
	return f.wakeAt
}

// handleExpiry disarms before it calls stop, so that a renewal during the stop applies to the database's next
// start.
func (f *Fence) handleExpiry() {
	f.disarm()
	err := f.stopService(context.WithoutCancel(f.ctx))
	f.onEnd("the write lease has expired", err)
}
