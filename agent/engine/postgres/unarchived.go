//go:build linux

package postgres

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// archiverTimeout is how long the archiver may make no progress after the shutdown checkpoint.
	archiverTimeout = 30 * time.Second
	// archiverPollInterval is how often its progress is checked.
	archiverPollInterval = 50 * time.Millisecond
)

// awaitArchiver waits for the server to exit after its shutdown checkpoint while the archiver makes progress. A
// promotion of this host interrupts the wait, and the next server continues archiving.
func (e *Engine) awaitArchiver(ctx context.Context, r *postmaster.Run) error {
	e.archiving.Store(1)
	defer e.archiving.Store(0)
	ticker := time.NewTicker(archiverPollInterval)
	defer ticker.Stop()
	for left, moved := -1, clock.Now(); ; {
		select {
		case <-r.Gone:
			return e.reapOrphans(ctx)
		case <-e.tasks.Closing():
			return nil // The archiver continues without the agent.
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
		if e.promoting.Load() > 0 {
			return e.awaitExit(ctx, r, 0)
		}
		waiting, err := archive.ListReady(e.inst)
		if err != nil {
			return err
		}
		if len(waiting) != left {
			left = len(waiting)
			moved = clock.Now()
			e.archiving.Store(int64(max(1, left)))
		}
		timeout := archiverTimeout
		if left == 0 {
			timeout = handoverExitTimeout // Something other than the archiver delays the exit.
			postmaster.TerminatePendingLogins(e.cfg.DataDir, r.PID)
		}
		if clock.Now().Sub(moved) >= timeout {
			return e.awaitExit(ctx, r, 0)
		}
	}
}

// watchArchive lets a standby scan the archive's timelines, and keeps a change of primary from leaving a gap there.
func (e *Engine) watchArchive(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning {
	e.archived.Refresh(ctx, r, ask)
	if !r.Governed() {
		return nil
	}
	e.archiveQueue.Repair(ctx, e.inst, r, ask)
	return checks.LimitWarnings(e.archiveKeeper.Maintain(ctx, r, ask, e.tasks.Until(r.Gone)), "gaps in the WAL archive")
}

func (e *Engine) copyBackupSlots(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	return slots.CopyBackupSlots(ctx, e.inst, ask)
}
