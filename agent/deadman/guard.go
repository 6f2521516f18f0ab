package deadman

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
)

const (
	// guardPollInterval is how often the marks are read, and so how late an expiry is noticed.
	guardPollInterval = 50 * time.Millisecond
	// guardProbeTimeout bounds a health check, leaving the rest of the lease's safety margin for fencing. An
	// unresponsive database is fenced.
	guardProbeTimeout = 100 * time.Millisecond
	// guardFenceDelay lets the agent's own fence act first. The safety margin covers it: both use the same clock.
	guardFenceDelay = 20 * time.Millisecond
	// guardRecheckInterval is how often a fenced database is checked again.
	guardRecheckInterval = time.Second
	// guardIdleTimeout is how long the process outlives its agent, which may have been uninstalled.
	guardIdleTimeout = time.Minute
	// guardRestartInterval is how often the agent checks that the process is running.
	guardRestartInterval = 2 * time.Second
)

// Guard is the watchdog process for hosts without a kernel fence or a supervisor's exit hook (Windows). It fences
// a database whose lease expires because the agent was killed or is frozen. It returns if another Guard is
// running, or after a minute without an agent.
func Guard(ctx context.Context, c config.Config, o Options) error {
	h := newHost(c, o)
	lock, err := safefile.Lock(guardLock(c))
	if err != nil {
		h.Logger.InfoContext(ctx, "another watchdog process is already running", "reason", err)
		return nil
	}
	defer lock.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Only one goroutine probes the agent's lock: two would mistake each other for an agent.
	var alive atomic.Bool
	alive.Store(true)
	var all sync.WaitGroup
	for _, i := range c.Instances {
		if !i.Watched() {
			all.Go(func() { h.newWatch(i, guardProbeTimeout, alive.Load).fenceOnEveryExpiry(ctx) })
		}
	}
	last := h.Clock()
	for h.Clock().Sub(last) < guardIdleTimeout {
		there := h.store.InUse()
		if alive.Store(there); there {
			last = h.Clock()
		}
		if clock.Sleep(ctx, guardPollInterval) != nil {
			break // canceled
		}
	}
	cancel()
	all.Wait()
	return nil
}

func guardLock(c config.Config) string { return filepath.Join(c.StateDir, agentfile.GuardLock) }

// fenceOnEveryExpiry fences the instance whenever its lease has expired.
func (w *watch) fenceOnEveryExpiry(ctx context.Context) {
	own := w.engine == nil
	for {
		w.hasFirst = false
		if w.alive() {
			w.began = w.clock() // without a mark, the longest lease counts from the agent's exit
		}
		wait := guardPollInterval
		// A mark that is being renewed never expires, so an expired mark means a dead or frozen agent.
		if due, owed := w.fenceDeadline(); owed && w.clock() >= due.Add(guardFenceDelay) {
			wait = guardRecheckInterval // the mark stays expired until an agent renews it
			if err := w.fenceDatabase(ctx); err != nil && ctx.Err() == nil {
				w.log.ErrorContext(ctx, "fencing failed; retrying", "error", err)
				wait = retryDelay
			}
			if own {
				w.close() // the agent drives the database, not this process
				w.engine = nil
			}
		}
		if clock.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// KeepGuard calls start whenever no watchdog process is running. That process outlives the agent. guarded holds
// the result of the latest check.
func KeepGuard(ctx context.Context, c config.Config, start func() error, guarded *atomic.Bool, log *slog.Logger) {
	for ctx.Err() == nil {
		there := safefile.IsLocked(guardLock(c))
		guarded.Store(there)
		if !there {
			if err := start(); err != nil {
				log.ErrorContext(ctx, "no watchdog process: a killed or frozen agent does not fence", "error", err)
			}
		}
		if clock.Sleep(ctx, guardRestartInterval) != nil {
			return
		}
	}
}
