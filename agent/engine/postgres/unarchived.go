//go:build linux

package postgres

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// With archive_mode = on, a standby archives nothing, recycles segments that still await archiving, and treats received
// WAL as archived. A segment that a primary has not archived when it stops would therefore leave a permanent gap that
// point-in-time recovery cannot pass.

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
			left, moved = len(waiting), clock.Now()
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

// watchArchive lets a standby scan the archive's timelines, and a new primary archive what the former one did not. It
// returns no warnings, but runs as a warning source because it may be slow.
func (e *Engine) watchArchive(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning {
	e.archived.Refresh(ctx, r, ask)
	if r.Governed() {
		e.archiveQueue.Repair(ctx, e.inst, r, ask)
	}
	if e.backfilledRun == r.ID || !r.Governed() {
		return nil
	}
	if rows, _ := ask(ctx, "select current_setting('archive_mode') where not pg_is_in_recovery()"); len(rows) > 0 {
		if e.backfilledRun = r.ID; rows[0].Text(0) == "on" {
			e.tasks.Go(ctx, r.Gone, func(ctx context.Context) { archive.Backfill(ctx, e.inst, r) })
		}
	}
	return nil
}

func (e *Engine) copyBackupSlots(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	return slots.CopyBackupSlots(ctx, e.inst, ask)
}
