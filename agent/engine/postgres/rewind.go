//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/copycheck"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// errNoRewind marks a rewind failure that a retry would not fix. Any other leads to a clone if it lasts.
var errNoRewind = errors.New("cannot rewind")

// rewind discards diverged changes with pg_rewind. The directory is renamed meanwhile, so that a half-rewound one
// cannot be started.
func (f *follower) rewind(ctx context.Context, r *postmaster.Run, primary pgwal.History) error {
	if err := f.checkDiscard(ctx); err != nil {
		return err
	}
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil {
		return err
	}
	if !c.Rewindable {
		return fmt.Errorf("%w: wal_log_hints is off and there are no data checksums, so pg_rewind cannot find the "+
			"changed pages; it is on in a server that the agent has started", errNoRewind)
	}
	if loss := copycheck.RecordedLoss(f.inst); loss != nil {
		return fmt.Errorf("%w: %w", errNoRewind, loss)
	}
	f.reportProgress(engine.Progress{Step: "rewind", Detail: "prepares"})
	if err := f.preparePartner(ctx, c); err != nil {
		return err
	}
	// pg_rewind needs a cleanly stopped target.
	if err := f.stopAtReplayEnd(ctx, r, "rewind"); err != nil {
		return copyFault{error: err}
	}
	f.fetchDivergedWAL(ctx) // Again, because the shutdown may have removed it.
	dir := f.cfg.DataDir + instance.RewindingSuffix
	if err := f.saveUnfinished(ctx, dir); err != nil {
		return err
	}
	if err := f.saveTail(ctx); err != nil {
		return fmt.Errorf("%w: %w", errNoRewind, err) // A clone keeps the whole directory.
	}
	defer func() {
		// The commits have been reported, or are still in place. The next rewind or clone would then count them again.
		if filesys.Exists(f.cfg.DataDir) {
			datadir.WithdrawSaved(f.peer)
		}
	}()
	f.reportProgress(engine.Progress{Step: "rewind", Detail: "begins"})
	// Read again: a correction may have been made since the call began.
	if err := f.readOwn(); err != nil {
		return err
	}
	if err := f.inst.Beside().WriteBeside(hostfiles.OwnFilesSuffix, f.own); err != nil {
		return fmt.Errorf("save this host's configuration and certificates: %w", err)
	}
	f.logForeignSlots(ctx)
	if err := f.checkStopped(); err != nil {
		return err
	}
	if err := datadir.Rename(f.cfg.DataDir, dir); err != nil {
		return err
	}
	if changed, err := f.rewindDirectory(ctx, dir, primary); err != nil {
		if changed {
			datadir.SavedReport(f.peer, f.saved.Divergence())
			return fmt.Errorf("%w: %w", errNoRewind, err)
		}
		err = errors.Join(err, datadir.Rename(dir, f.cfg.DataDir))
		return copyFault{error: f.classifyRewindError(ctx, err)}
	}
	datadir.SavedReport(f.peer, f.saved.Divergence())
	if err := f.prepareCopy(dir, "rewind"); err != nil {
		return err
	}
	if err := datadir.Rename(dir, f.cfg.DataDir); err != nil {
		return err
	}
	f.forgetFormerCopy()
	if !f.cloneHistory().Tried() { // Otherwise finishFollow prunes, once the clone is proved.
		if err := f.savedStore().Prune(); err != nil {
			return err
		}
	}
	return f.startCopy(ctx)
}

// rewindDirectory rewinds dir. After an error, changed reports whether the directory has become unusable.
func (f *follower) rewindDirectory(ctx context.Context, dir string, primary pgwal.History) (changed bool, err error) {
	files, err := dbuser.Open(dir, f.user)
	if err != nil {
		return false, err
	}
	defer files.Close()
	undo, err := f.prepareTarget(ctx, files)
	source := f.archive.Into(dir)
	// Only pg_rewind finds out how far back the last common checkpoint is.
	for count, retry := 4, err == nil; retry; count *= 2 {
		restoreWAL := f.protectCommonWAL(ctx, dir)
		changed, err = f.runRewind(ctx, dir)
		restoreWAL()
		retry = err != nil && !changed && strings.Contains(err.Error(), "could not find previous WAL record") &&
			source.FetchEarlier(ctx, f.lost.Own, f.lost.Common.At, count)
	}
	if start, errLabel := archive.ReadBackupStart(files); err == nil && errLabel == nil {
		source.FetchMissing(ctx, primary, start.At)
	}
	if err == nil || changed {
		return changed, err
	}
	undoErr := undo()
	return undoErr != nil, errors.Join(err, undoErr)
}

// classifyRewindError wraps a permanent failure in errNoRewind, and returns a connection failure unchanged.
func (f *follower) classifyRewindError(ctx context.Context, err error) error {
	for _, passes := range []string{"connection to server", "server closed the connection", "terminating connection"} {
		if strings.Contains(err.Error(), passes) {
			return err
		}
	}
	conn, lost := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if lost != nil {
		return err
	}
	sqlconn.CloseConn(ctx, conn)
	return fmt.Errorf("%w: %w", errNoRewind, err)
}

// preparePartner checks the partner and has it write a checkpoint. A checkpoint that fails is no fault of this copy,
// and no reason for a clone, which would need one too.
func (f *follower) preparePartner(ctx context.Context, own pgwal.Control) error {
	conn, err := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if sqlconn.HasCode(err, sqlconn.CodeTooMany) && !f.peer.Async && f.partnerHoldsCommits(ctx) {
		// No connection will be free until this mirror streams. A clone needs only WAL senders.
		err = fmt.Errorf("%w: commits that wait for this mirror use all connections: %w", errNoRewind, err)
	}
	if err == nil {
		defer sqlconn.CloseConn(ctx, conn)
		err = f.checkPartner(ctx, conn, own)
	}
	if err != nil {
		return copyFault{error: fmt.Errorf("prepare the rewind: %w", err)}
	}
	return f.checkpointPartner(ctx, conn)
}

// checkPartner rejects cases that pg_rewind would get wrong.
func (f *follower) checkPartner(ctx context.Context, conn *pgconn.PgConn, own pgwal.Control) error {
	// pg_rewind installs the partner's pg_control over this host's pages, without comparing the two.
	rows, err := sqlconn.Query(ctx, conn, `select current_setting('data_checksums') <> 'off',
		pg_size_bytes(current_setting('wal_segment_size'))`)
	if err != nil {
		return err
	}
	if rows[0].Bool(0) != own.Checksums || rows[0].Text(1) != strconv.FormatUint(own.SegmentSize, 10) {
		return fmt.Errorf("%w: this host and %s differ in data checksums or WAL segment size", errNoRewind, f.peer.Host)
	}
	err = f.sameTablespaces(ctx, func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		return sqlconn.Query(ctx, conn, sql, args...)
	})
	if err != nil {
		return err
	}
	return f.checkRewind(ctx, conn)
}

// checkpointPartner waits for a checkpoint on the partner, because pg_rewind reads the timeline from its pg_control.
func (f *follower) checkpointPartner(ctx context.Context, conn *pgconn.PgConn) error {
	defer f.reportPrimaryCheckpoint(ctx, "rewind")()
	_, err := sqlconn.Query(ctx, conn, "checkpoint")
	switch {
	case sqlconn.HasCode(err, sqlconn.CodeForbidden):
		return fmt.Errorf("prepare the rewind: %w: checkpoint at %s (as the primary, grant pg_checkpoint to %s): %w",
			errNoRewind, f.peer.Host, f.cfg.ReplicationUser, err)
	case err != nil:
		return fmt.Errorf("prepare the rewind: checkpoint at %s (see its server log): %w", f.peer.Host, err)
	}
	return nil
}

// partnerHoldsCommits reports whether the primary's commits are known to wait for a mirror.
func (f *follower) partnerHoldsCommits(ctx context.Context) bool {
	up, err := f.connectUpstream(ctx, f.peer)
	if err != nil {
		return false
	}
	defer up.Close(ctx)
	row, err := sqlconn.Command(ctx, up.Conn, "SHOW synchronous_standby_names", 1)
	return err == nil && row.Text(0) != pgconf.NotHeld
}

// runRewind runs pg_rewind, which changes the directory only after it has finished its analysis.
func (f *follower) runRewind(ctx context.Context, dir string) (changed bool, err error) {
	params, err := f.inst.ToolConninfo(ctx, f.peer.Address, sqlconn.AgentName)
	if err != nil {
		return false, err
	}
	// pg_rewind runs ordinary queries, which the role's or the database's defaults must not break.
	params["options"] += ` -c role=none -c default_transaction_isolation=read\ committed`
	notNeeded := false
	err = f.inst.StreamTool(ctx, func(line string) {
		notNeeded = notNeeded || strings.Contains(line, "no rewind required")
		changed = changed || strings.Contains(line, "need to copy")
		f.toolLine("rewind", line)
	}, "pg_rewind", "--target-pgdata="+dir, "--source-server="+sqlconn.DSN(params), "--no-ensure-shutdown", "--progress")
	if err == nil && notNeeded {
		err = errors.New("pg_rewind found nothing to do although the WAL has diverged")
	}
	return changed, err
}

// toolLine parses a line from pg_rewind or pg_basebackup. "22875/3070545 kB (0%), ..." is progress; other lines are
// logged.
func (f *follower) toolLine(step, line string) (engine.Progress, bool) {
	done, rest, ok := strings.Cut(line, "/")
	total, _, okTotal := strings.Cut(rest, " kB")
	d, errDone := strconv.ParseInt(done, 10, 64)
	t, errTotal := strconv.ParseInt(total, 10, 64)
	if ok && okTotal && errDone == nil && errTotal == nil {
		p := engine.Progress{Step: step, Done: d << 10, Total: t << 10}
		f.reportProgress(p)
		return p, true
	}
	if line != "" {
		f.log.Debug("tool", slog.String("step", step), slog.String("line", line))
	}
	return engine.Progress{}, false
}
