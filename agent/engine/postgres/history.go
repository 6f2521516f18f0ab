//go:build linux

package postgres

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func (e *Engine) walDir(segmentSize uint64) pgwal.Dir {
	return pgwal.Dir{Path: e.inst.Path("pg_wal"), SegmentSize: segmentSize}
}

// queryHistory returns a running server's history. It does not need pg_control.
func (e *Engine) queryHistory(ctx context.Context, r *postmaster.Run) (pgwal.History, error) {
	id, err := e.inst.IdentifySelf(ctx, r)
	if err != nil {
		return nil, err
	}
	return e.walDir(0).ReadHistory(id.End)
}

// walSQL has the columns for newWALSample.
const walSQL = `(select system_identifier from pg_control_system()),
	pg_size_bytes(current_setting('wal_segment_size')),
	case when pg_is_in_recovery() then (select timeline_id from pg_control_checkpoint()) else 0 end`

func (e *Engine) newWALSample(r *postmaster.Run, row sqlconn.Row) pgwal.EndSample {
	return pgwal.EndSample{
		Run: r.ID, SystemID: row.Text(0), Dir: e.walDir(uint64(pgconf.WholeNumber(row.Text(1)))),
		Checkpointed: uint32(pgconf.WholeNumber(row.Text(2))),
	}
}

// lineageOf converts the end of the local WAL.
func (e *Engine) lineageOf(end pgwal.End) *lineage.History {
	h := end.History.Lineage(end.SystemID, end.Exact)
	if h != nil {
		h.LossAccepted = e.highWater.lossAccepted.Load()
	}
	return h
}

// reportHistory adds what the copy holds to the state.
func (e *Engine) reportHistory(end pgwal.End, state *engine.State) {
	if end.History != nil && state.Data == engine.DataPresent {
		state.History = e.lineageOf(end)
		if found := end.History.End().Position(); found.Offset > state.Position.Offset {
			state.Position = found
		}
	}
	state.UsedTimeline = uint64(max(e.archived.Highest(), e.walDir(0).NewestTimeline(uint32(state.Position.Timeline))))
}

// observeWALFiles returns the end of the WAL without asking the server.
func (e *Engine) observeWALFiles(ctx context.Context, c pgwal.Control, state *engine.State) pgwal.End {
	if state.Data != engine.DataPresent || c.Backup || c.Damaged || filesys.Exists(e.inst.Path("backup_label")) {
		return pgwal.End{} // pg_control does not describe this data.
	}
	version := ""
	e.mu.Lock()
	if e.current != nil {
		version = e.current.ID
	}
	e.mu.Unlock()
	for _, name := range []string{controlFile, "pg_wal"} {
		var info unix.Stat_t
		if unix.Stat(e.inst.Path(name), &info) != nil {
			return pgwal.End{}
		}
		version += fmt.Sprint(" ", info.Dev, info.Ino, info.Ctim)
	}
	return e.walEnd.ObserveFiles(ctx, e.walDir(c.SegmentSize), c, version, !state.Running)
}

// replayPollInterval is how often replay progress is checked.
const replayPollInterval = 20 * time.Millisecond

// replayedSQL reports whether a standby has replayed all local WAL, which is when it starts to wait for more.
const replayedSQL = `select exists (select from pg_stat_activity where backend_type = 'startup'
	and wait_event in ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval'))`

// checkSystemID refuses another database than the one that the pair's mark belongs to, unless it is that one's
// successor (rule R27). It runs before the server is started or adopted.
func (e *Engine) checkSystemID(ctx context.Context, a *attempt) error {
	mark := a.peer.Mark
	id, err := pgwal.ReadSystemID(e.cfg.DataDir)
	if err != nil || mark.IsZero() || id == mark.Series || e.highWater.lossAccepted.Load() {
		return nil //nolint:nilerr // No server starts without pg_control, and the attempt explains why.
	}
	if id > mark.Series {
		// pg_upgrade continues the WAL of the old version, also when run manually. initdb starts over.
		if c, err := e.inst.ReadControl(ctx, e.cfg.DataDir); err != nil || uint64(c.Least().At) >= mark.Offset {
			return err
		}
	}
	if r, _ := e.currentRun(); r != nil && r.Governed() {
		// A primary that has opened before the mark arrived stays open; see lease.State.checkOpenPrimary.
		if standby, err := e.actionConn.InRecovery(ctx, r); err != nil || !standby {
			return err
		}
	}
	return fmt.Errorf("%w: commits were acknowledged in the database with system identifier %d, but %s holds %d",
		engine.ErrOlder, mark.Series, e.cfg.DataDir, id)
}

// checkMarks refuses to promote a standby that lacks the pair's mark (rule R27) or its own high-water mark. It refuses
// only after replay has ended, so that the server's own position backs the refusal.
func (e *Engine) checkMarks(ctx context.Context, a *attempt) error {
	end := e.walEnd.Last(a.run.ID)
	if end.History != nil && e.compareMarks(a.peer, end) == nil {
		return nil
	}
	limit := max(pgwal.LSN(a.peer.Mark.Offset), e.highWaterLSN())
	for replayed := false; limit > 0; replayed = true {
		rows, err := e.actionConn.Query(ctx, a.run, "select pg_last_wal_replay_lsn(), "+walSQL)
		if err != nil {
			return err
		}
		s := e.newWALSample(a.run, rows[0][1:])
		from := pgwal.Point{Timeline: s.Checkpointed}
		from.At, err = pgwal.ParseLSN(rows[0].Text(0))
		if err != nil {
			return err
		}
		if end.History != nil && end.History.End().At > from.At {
			from = end.History.End()
		}
		end.SystemID = s.SystemID
		end.History, err = s.Dir.FindEndBefore(ctx, from, limit)
		if err != nil {
			// An unknown result must not keep the last copy of the data from being promoted.
			e.log.WarnContext(ctx, "could not check whether this copy is older than the pair", slog.Any("error", err))
			return context.Cause(ctx)
		}
		if err := e.compareMarks(a.peer, end); err == nil || replayed {
			return err
		}
		if err := e.awaitReplayEnd(ctx, a.run); err != nil {
			return err
		}
	}
	return nil
}

// compareMarks returns the refusal for a standby that has no WAL after end.
func (e *Engine) compareMarks(peer engine.Peer, end pgwal.End) error {
	end.Exact = true
	why := e.behindHighWater(end) // First, because it notices that an operator has accepted the loss.
	if err := peer.CheckMark(e.lineageOf(end)); err != nil {
		return fmt.Errorf("%w: %s", err, cmp.Or(why, fmt.Sprintf("commits were acknowledged up to %v, which its WAL "+
			"does not contain", pgwal.LSN(peer.Mark.Offset))))
	}
	if why != "" {
		return fmt.Errorf("%w: %s", engine.ErrNoData, why)
	}
	return nil
}

// awaitReplayEnd waits until a standby has replayed all local WAL that its apply delay allows.
func (e *Engine) awaitReplayEnd(ctx context.Context, r *postmaster.Run) error {
	const sql = replayedSQL + " or exists (select from pg_stat_activity where wait_event = 'RecoveryApplyDelay')"
	for {
		if rows, err := e.actionConn.Query(ctx, r, sql); err != nil || rows[0].Bool(0) {
			return err
		}
		if clock.Sleep(ctx, replayPollInterval) != nil {
			return fmt.Errorf("wait for the standby to replay its WAL: %w", context.Cause(ctx))
		}
	}
}
