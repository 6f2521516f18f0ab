//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// assumedRate is in transactions per second. It stands in until the applier has been seen working at full speed.
	assumedRate = 500
	// assumedThroughput is in bytes of relay log per second.
	assumedThroughput = 5 << 20
	// applierStallTimeout is how long one transaction may run before its end counts as unknown.
	applierStallTimeout = 3 * time.Second
	// maxSwitchoverDelay is the longest write downtime for which a healthy primary is stopped.
	maxSwitchoverDelay = 10 * time.Second
)

// backlog estimates how long a mirror needs to apply what it has received.
type backlog struct {
	rate float64 // transactions per second at full speed; 0: not measured yet

	// The rate is measured over a window that begins at start, with startLeft transactions to apply.
	start        time.Time
	startApplied uint64
	startLeft    int64

	applied  uint64
	progress time.Time // when the applier last committed, had nothing to do, or waited for a client's lock
	unlocked time.Time // when it last did not wait for one
}

// update records the applied position and the number of transactions left. locked means that a client blocks the
// applier.
func (b *backlog) update(left int64, applied uint64, locked bool, at time.Time) {
	if applied != b.applied || left <= 0 || locked || b.progress.IsZero() {
		b.applied = applied
		b.progress = at
	}
	done := int64(applied) - int64(b.startApplied)
	window := at.Sub(b.start)
	switch {
	case locked || b.startLeft <= 0 || done < 0:
	case done == 0 || window < time.Second:
		return
	case done <= b.startLeft && left > 0: // Otherwise the applier may have been idle for a part of the window.
		b.rate = float64(done) / window.Seconds()
	}
	b.start = at
	b.startApplied = applied
	b.startLeft = left
}

// stalledFor returns how long the applier has worked without committing.
func (b *backlog) stalledFor(at time.Time) time.Duration { return at.Sub(b.progress) }

// estimate returns the time needed to apply left transactions of the given total size, or 0 if it is under a
// second.
func (b *backlog) estimate(left, bytes int64, at time.Time) time.Duration {
	if left <= 0 {
		return 0
	}
	rate := b.rate
	if rate == 0 {
		rate = assumedRate
	}
	seconds := max(float64(left)/rate, float64(bytes)/assumedThroughput, b.stalledFor(at).Seconds())
	if seconds < 1 {
		return 0
	}
	return time.Duration(seconds * float64(time.Second))
}

// observeBacklog estimates how long a promotion would take, and warns if that is long or unknown.
func (e *Engine) observeBacklog(
	ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus, state *engine.State,
) error {
	b := &e.backlog
	t := clock.Now()
	left := int64(state.Position.Offset) - int64(state.Replayed.Offset)
	applied := state.Replayed.Offset
	delayed := at.Replica && at.Delay > 0
	locked := delayed // A promotion ends this wait too.
	if !delayed && left > 0 && applied == b.applied {
		var err error
		if locked, err = e.applierLocked(ctx, r); err != nil {
			return err
		}
	}
	// A promotion terminates the session that holds the lock, and restarts an applier that has stopped.
	b.update(left, applied, locked || !at.Applying, t)
	state.ServeIn = b.estimate(left, at.PendingBytes, t)
	if !locked || b.unlocked.IsZero() {
		b.unlocked = t
	}
	if !delayed && t.Sub(b.unlocked) > applierStallTimeout {
		warn(state, warning.ApplierBlocked.With("the applier waits for "+e.describeLockHolders(ctx, e.pollConn, r),
			"wait for it, or terminate its session, as a failover would"))
	}
	switch {
	case delayed:
	case b.stalledFor(t) > applierStallTimeout:
		warn(state, warning.ApplierStalled.With(
			"the mirror is applying one long transaction; a promotion would wait for its end, which cannot be estimated",
			"wait for it; if it changes a table without a primary key, add one"))
	case state.ServeIn > maxSwitchoverDelay:
		warn(state, warning.MirrorBehind.With(
			fmt.Sprintf("the mirror needs more than %v to apply what it has received", maxSwitchoverDelay), ""))
	}
	return nil
}

// applierLocked reports whether the applier waits for a lock that a client holds.
func (e *Engine) applierLocked(ctx context.Context, r *process.Run) (bool, error) {
	all, err := e.pollConn.ProcessList(ctx)
	if err != nil || !slices.ContainsFunc(all, func(s sqlconn.Row) bool { return s.IsClient() && !e.isAgent(r, s) }) {
		return false, err
	}
	found, err := e.pollConn.QueryRow(ctx, "show global status like 'Innodb_row_lock_current_waits'")
	rowWaits, _ := strconv.Atoi(found["value"]) // The value is always numeric.
	return err == nil && sqlconn.AllAppliersLocked(all, rowWaits), err
}
