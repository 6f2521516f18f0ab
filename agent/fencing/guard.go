package fencing

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/watchdog"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// StartGuard keeps the watchdog process running whenever UpdateGuard requires it. That ends with Wait and not with ctx,
// because the process must not see the agent exit while the loop can still renew a lease.
func (h *Host) StartGuard(ctx context.Context) {
	if h.o.StartGuard == nil {
		return
	}
	ctx, h.stopGuard = context.WithCancel(context.WithoutCancel(ctx))
	h.guard = watchdog.NewKeeper(h.o.StartGuard, h.o.Clock, h.o.Log)
	h.running.Go(func() { h.guard.Run(ctx) })
}

// UpdateGuard requires the watchdog process unless the supervisor fences every instance in time. The process follows
// the mark files, so it is stopped while a lease cannot be saved: it would miss that lease, or fence at an outdated
// expiry.
func (h *Host) UpdateGuard(instances Instances, now lease.Instant) {
	required := false
	h.markErr = nil
	for f, s := range instances {
		required = required || !h.supervisorFences(s)
		if f.markErr == nil {
			continue
		}
		if _, _, serves := s.ServeUntil(now); serves {
			h.markErr = fmt.Errorf("the lease expiry cannot be saved in run_dir: %w", f.markErr)
		}
	}
	if h.guard != nil {
		h.guard.SetRequired(required && h.markErr == nil)
	}
}

// SetMarkError records the result of the latest attempt to save the lease expiry.
func (f *Instance) SetMarkError(err error) { f.markErr = err }

// supervisorFences reports whether the supervisor kills a hung agent and then stops the database, within this
// instance's lease.
func (h *Host) supervisorFences(s *lease.State) bool {
	limit := h.o.Watchdog.Limit()
	t := s.File.Timing
	fits := s.File.Pair == "" || limit <= timing.MaxWatchdogTimeout(t.Lease, t.Guard)
	return h.atEnd && limit > 0 && fits
}

func (h *Host) guardStatus() watchdog.Status {
	switch {
	case h.guard == nil:
		return watchdog.Status{Err: errors.New("there is no watchdog process")}
	case h.markErr != nil:
		return watchdog.Status{Err: h.markErr}
	}
	return h.guard.Status()
}

// CheckWatchdog returns why no watchdog would stop the database within one lease if the agent hung, or nil. A watchdog
// process that is still starting counts, so that a restart of the agent does not turn failover off. It does not suffice
// for arming; see IsBounded.
func (f *Instance) CheckWatchdog(s *lease.State) error {
	if f.host.supervisorFences(s) {
		return nil
	}
	return f.host.guardStatus().Err
}
