package agent

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// hostShutdown is the loop's event for ShutDown.
type hostShutdown struct{}

// ShutDown prepares the host's shutdown: primaries hand over, mirrors wait until commits are released, and every paired
// database is stopped. It does not wait; Run returns when that is done, after [lease.ShutdownTimeout] at the latest.
func (a *Agent) ShutDown() { a.post(hostShutdown{}) }

// stateQueryTimeout bounds the query for the system's state. It is less than the unit's TimeoutStopSec.
const stateQueryTimeout = 1500 * time.Millisecond

// HostIsShuttingDown asks systemd why it is stopping the agent, because a shutdown and a unit restart send the
// same signal. If the query fails, it assumes a restart, which causes no switchover.
func (a *Agent) HostIsShuttingDown(ctx context.Context) bool {
	manager, ok := systemd.Find()
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, stateQueryTimeout)
	defer cancel()
	is, err := manager.ShuttingDown(ctx)
	if err != nil {
		a.log.WarnContext(ctx, "assuming a restart of the agent, so nothing is handed over", "error", err)
	}
	return is
}

// beginShutdown is called by the loop. All pairs proceed at the same time.
func (a *Agent) beginShutdown(ctx context.Context) error {
	if a.shutdownBy != 0 {
		return nil
	}
	a.shutdownBy = a.clock().Add(lease.ShutdownTimeout)
	a.watchdog.ExtendStop()
	a.log.InfoContext(ctx, "host is shutting down; handing over and stopping databases", "limit", lease.ShutdownTimeout)
	for _, i := range a.instances {
		if err := a.step(ctx, i, lease.ShutDown{}); err != nil {
			return err
		}
	}
	return nil
}

// shutdownEnded reports whether the loop should exit because a shutdown has completed or timed out.
func (a *Agent) shutdownEnded(ctx context.Context, now lease.Instant) bool {
	if a.shutdownBy == 0 {
		return false
	}
	var pending []string
	for _, i := range a.instances {
		if i.managed && !i.state.ShutdownDone(now) {
			pending = append(pending, i.name)
		}
	}
	switch {
	case len(pending) == 0:
		took := lease.ShutdownTimeout - a.shutdownBy.Sub(now)
		a.log.InfoContext(ctx, "databases are stopped; the host can shut down", "took", took.Round(time.Millisecond))
	case now >= a.shutdownBy:
		a.log.ErrorContext(ctx, "databases did not stop in time; the shutdown continues", "instances", pending)
	default:
		return false
	}
	return true
}
