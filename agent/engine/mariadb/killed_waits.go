//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

// KILL QUERY, which drivers send after a query timeout, ends a commit's wait for the mirror. The client sees a success,
// and so do the other clients in its commit group. The server only counts these commits.

// killedWaits tracks such commits until the mirror has them. Only Observe uses the fields that are not atomic.
type killedWaits struct {
	run      string
	counters sqlconn.AsyncCounters // at the last poll
	held     bool                  // commits waited at the last poll
	upTo     binlog.Position       // includes the commits; nil if it has not been read yet

	count  atomic.Int64
	saving atomic.Bool
	stall  commitStall
}

// countNew returns how many waits were killed since the last poll or the proof, whichever came later. A release
// completes commits too, but also increases Times.
func (k *killedWaits) countNew(now sqlconn.AsyncCounters, held bool, proved proof) int64 {
	before := k.counters
	known := k.held && k.counters.Times == now.Times
	k.counters = now
	k.held = held
	if !known && proved.run == k.run {
		before = proved.alone
		known = proved.alone.Times == now.Times
	}
	if !known || !held {
		return 0
	}
	return max(0, int64(now.Transactions)-int64(before.Transactions))
}

// observeKilledWaits warns while the mirror lacks such commits, and records them for a later rejoin.
func (e *Engine) observeKilledWaits(
	ctx context.Context, r *process.Run, status sqlconn.SemiSyncStatus, all []sqlconn.Row, state *engine.State,
) error {
	was := e.inst.ReadMeta()
	if was.Role != instance.WasPrimary {
		return nil
	}
	k := &e.killed
	recorded := was.CanceledWaits
	if k.run != r.ID {
		k.run = r.ID
		k.held = false
		k.upTo = nil
		k.count.Store(recorded)
		k.stall.reset(status, was.Stuck)
	}
	proved := e.currentProof()
	if more := k.countNew(status.Async, state.Commits != engine.CommitsAlone, proved); more > 0 {
		e.log.WarnContext(ctx, "commits succeeded without the mirror, because their wait was killed",
			slog.Int64("commits", more))
		k.count.Add(more)
		k.upTo = nil
	}
	if k.upTo != nil && e.mirror.lastReceived().Covers(k.upTo) {
		k.count.Store(0)
	}
	count := k.count.Load()
	stuck := e.observeStall(ctx, r, status, all, state)
	if (count != recorded || stuck != was.Stuck) && k.saving.CompareAndSwap(false, true) {
		e.tasks.Go(ctx, nil, func(ctx context.Context) { // The disk may hang.
			defer k.saving.Store(false)
			e.recordKilledWaits(ctx)
		})
	}
	if count == 0 {
		return nil
	}
	warn(state, warning.CommitWaitKilled.With(
		fmt.Sprintf("%d commits succeeded without the mirror, because a wait was killed (KILL QUERY or a query "+
			"timeout); the mirror is not promoted without them", count),
		"bring the mirror back"))
	if k.upTo != nil {
		return nil
	}
	logged, _, err := e.pollConn.GTIDState(ctx) // Read after the counters, it includes the commits.
	if err == nil {
		k.upTo = logged.End()
	}
	return err
}

// listWaitingSessions returns the TCP clients whose commit waits for the mirror. Only the leader of a group commit
// shows that, but its followers succeed with it, and the groups behind it wait too.
func listWaitingSessions(all []sqlconn.Row) (sessions []lease.Waiter) {
	if !slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror) {
		return nil
	}
	for _, row := range all {
		if session, ok := engine.ParseSession(row["host"]); ok && (row.WaitsForMirror() || row.MayFollowGroupCommit()) {
			sessions = append(sessions, lease.Waiter{Session: session})
		}
	}
	return sessions
}

func (e *Engine) recordKilledWaits(ctx context.Context) {
	if err := e.inst.UpdateMeta(func(n *instance.Meta) {
		n.Stuck = e.killed.stall.stuck.Load() // First, because it is cleared only after the count is final.
		n.CanceledWaits = e.killed.count.Load()
	}); err != nil {
		e.log.WarnContext(ctx, "could not record the killed waits", slog.Any("error", err))
	}
}
