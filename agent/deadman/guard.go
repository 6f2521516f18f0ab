package deadman

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
)

const (
	// guardLook is how often the guard reads the marks; it is how late the end of a right is noticed.
	guardLook = 50 * time.Millisecond
	// guardProbe bounds the guard's look at the database: what is left of a lease's guard is for the fence. A database
	// that does not answer is ended.
	guardProbe = 100 * time.Millisecond
	// guardLate is left to the agent's own fence, which a guard of the lease pays for: its host's clock is this one.
	guardLate = 20 * time.Millisecond
	// guardRest is when a database whose service was ended is looked at again.
	guardRest = time.Second
	// guardIdle is after which a guard ends that guards nobody: its agent was uninstalled.
	guardIdle = time.Minute
	// guardStart is how soon a guard that has ended is noticed.
	guardStart = 2 * time.Second
)

// Guard is a second process beside the agent, where no kernel's fence and no supervisor's last act ends a dead agent's
// right (Windows). It ends the service of this host's databases when a right has run out that nobody renews: because
// the agent was killed, or because it is frozen. It returns when another guard is there already, and when for a minute
// no agent was.
func Guard(ctx context.Context, c config.Config, o Options) error {
	h := newHost(c, o)
	lock, err := safefile.Lock(guardLock(c))
	if err != nil {
		h.Logger.InfoContext(ctx, "another guard is there", "reason", err)
		return nil
	}
	defer lock.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// One goroutine tries the agent's lock: two would take each other for an agent.
	var alive atomic.Bool
	alive.Store(true)
	var all sync.WaitGroup
	for _, i := range c.Instances {
		if !i.Watched() {
			all.Go(func() { h.watch(i, guardProbe, alive.Load).forever(ctx) })
		}
	}
	last := h.Clock()
	for h.Clock().Sub(last) < guardIdle {
		there := h.memory.InUse()
		if alive.Store(there); there {
			last = h.Clock()
		}
		if clock.Sleep(ctx, guardLook) != nil {
			break // told to end
		}
	}
	cancel()
	all.Wait()
	return nil
}

func guardLock(c config.Config) string { return filepath.Join(c.StateDir, "guard.lock") }

// forever ends the instance's service whenever its right has run out.
func (w *watch) forever(ctx context.Context) {
	own := w.engine == nil
	for {
		w.looked = false
		if w.alive() {
			w.began = w.clock() // from when no agent is there, a right without a mark has one longest lease
		}
		wait := guardLook
		// The right of a mark that is renewed is never due; one that is due and was not renewed is an agent's that is
		// dead or frozen.
		if due, owed := w.due(); owed && w.clock() >= due.Add(guardLate) {
			wait = guardRest // it stays due until somebody renews it, and is looked at again
			if err := w.end(ctx); err != nil && ctx.Err() == nil {
				w.log.ErrorContext(ctx, "service has not ended; trying on", "error", err)
				wait = again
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

// KeepGuard has a guard run for as long as the agent does, and longer: start starts one where there is none. guarded
// says whether one was there a moment ago.
func KeepGuard(ctx context.Context, c config.Config, start func() error, guarded *atomic.Bool, log *slog.Logger) {
	for ctx.Err() == nil {
		there := safefile.Locked(guardLock(c))
		guarded.Store(there)
		if !there {
			if err := start(); err != nil {
				log.ErrorContext(ctx, "no guard: a killed or frozen agent does not fence", "error", err)
			}
		}
		if clock.Sleep(ctx, guardStart) != nil {
			return
		}
	}
}
