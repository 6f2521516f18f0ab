//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/copycheck"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Every failed Follow is a step on the ladder of package supervisor. This file makes the observations that the ladder
// needs, and does what it says. None of them comes from the server log.

// incident is the state of the ladder since the standby last worked, or was rewound or cloned.
type incident struct {
	ladder    supervisor.RepairLadder
	lastEnded time.Time // of the previous attempt
	// isRestarted is true once the server was restarted as a repair, and restartedAt is how far it had replayed then.
	isRestarted bool
	restartedAt uint64
}

// copyFault is a failure that was seen to come from the copy, provided that the primary and this host's disks work.
type copyFault struct {
	error
	needs    supervisor.RepairStep // Recover if a restart of the server is worth trying
	replayed pgwal.LSN             // where replay is stuck, if that is the fault
}

func (c copyFault) Unwrap() error { return c.error }

// cloneFailure is the error of a clone that was needed and has not replaced the data directory.
type cloneFailure struct{ error }

func (c cloneFailure) Unwrap() error { return c.error }

// followOrRepair tries to follow the primary, and repairs the copy if that keeps failing.
func (f *follower) followOrRepair(ctx context.Context) error {
	before, _ := f.currentRun() // follow reports the error.
	former := f.lastRun()
	err := f.follow(ctx)
	isFinal := errors.Is(err, engine.ErrForeign) || errors.Is(err, engine.ErrKeepsCommits) ||
		errors.Is(err, engine.ErrNeedsClone)
	if err == nil || isFinal || ctx.Err() != nil {
		return err
	}
	r := f.lastRun()
	if r == former && before == nil {
		r = nil // Its exit says nothing about this attempt.
	}
	attempt, err := f.examineFailure(ctx, r, err)
	if ctx.Err() != nil {
		return err
	}
	attempt.Ended = clock.Now()
	f.incident.lastEnded = attempt.Ended
	switch f.incident.ladder.Climb(attempt) {
	case supervisor.RepairResume:
	case supervisor.RepairRecover:
		f.log.WarnContext(ctx, "restarting the server, which does not work as a standby", slog.Any("error", err))
		f.incident.isRestarted = true
		f.incident.restartedAt = attempt.Reached
		return errors.Join(err, f.stopServer(ctx, r))
	case supervisor.RepairClone:
		return f.replaceFaulty(ctx, attempt, err)
	case supervisor.RepairOperator:
		if _, hasTried := errors.AsType[cloneFailure](err); attempt.CopyAtFault && !hasTried {
			err = supervisor.ExplainNoClone(err, f.cfg.Rejoin.AllowClone)
		}
		return attempt.AskOperator(err)
	}
	return err
}

// examineFailure returns what is known about a failed attempt, and its cause. r is the attempt's server, or nil.
func (f *follower) examineFailure(
	ctx context.Context, r *postmaster.Run, failure error,
) (supervisor.RepairAttempt, error) {
	if _, ok := errors.AsType[cloneFailure](failure); ok {
		return supervisor.RepairAttempt{CopyAtFault: true}, failure // Follow retries it; another clone is no remedy.
	}
	var a supervisor.RepairAttempt
	if c, err := f.inst.ReadControl(ctx, f.cfg.DataDir); err == nil && !c.Damaged {
		a.Reached = uint64(c.Least().At)
	}
	fault, found := errors.AsType[copyFault](failure)
	if !found && r != nil {
		fault, found = f.examineServer(ctx, r, failure)
	}
	if !found {
		a.Working = errors.Is(failure, errSlow) && f.sampleReplay().Busy
		return a, f.explainExit(ctx, r, failure)
	}
	err := f.checkSurroundings(ctx)
	if err == nil && r != nil && r.FailedInRecovery() {
		err = f.startSettings.CheckUnchanged(func() []string { return f.listSessionSettings(ctx) })
	}
	if err != nil {
		return a, fmt.Errorf("%w; %w", fault.error, err)
	}
	if fault.needs > supervisor.RepairResume {
		a.Reached = uint64(fault.replayed) // A damaged copy may go on replaying.
	}
	wasRestarted := f.incident.isRestarted && a.Reached <= f.incident.restartedAt
	a.CopyAtFault = true
	a.Needs = fault.needs
	a.MayRecover = fault.needs == supervisor.RepairRecover && r != nil && r.Alive() && !wasRestarted
	a.MayClone = f.cfg.Rejoin.AllowClone && f.cloneHistory().MayRepair()
	// A directory that an operator is restoring also lacks files, but it changes.
	a.Working = r == nil && hasChangedSince(f.cfg.DataDir, f.incident.lastEnded)
	return a, fault.error
}

// explainExit adds a fault of the surroundings to the failure of a server that has exited by itself. A quick exit in
// recovery may not have been seen as one, and the operator's message must not depend on that.
func (f *follower) explainExit(ctx context.Context, r *postmaster.Run, failure error) error {
	if r == nil || r.Alive() || r.Asked.Load() {
		return failure
	}
	if err := f.checkSurroundings(ctx); err != nil {
		return fmt.Errorf("%w; %w", failure, err)
	}
	return failure
}

// exitDelay is how long a postmaster may outlive the sessions that a crash has ended.
const exitDelay = 2 * time.Second

// examineServer looks for a fault of the copy in what has become of the attempt's server.
func (f *follower) examineServer(ctx context.Context, r *postmaster.Run, failure error) (copyFault, bool) {
	if r.Alive() && f.acceptsConnections(r) {
		damage := copycheck.FindFileDamage(f.inst)
		if damage == nil && copycheck.SuggestsDamage(failure) { // The error may also be the primary's.
			damage = (&copycheck.Checker{Inst: f.inst, Run: r}).Check(ctx, nil).Damage
		}
		if damage != nil {
			return errors.AsType[copyFault](newDamageFault(damage))
		}
	}
	f.awaitCrash(ctx, r)
	if !r.FailedInRecovery() {
		return copyFault{}, false
	}
	if _, isExplained := errors.AsType[*postmaster.StartFailed](failure); !isExplained {
		failure = fmt.Errorf("the server exited during WAL replay: %w", f.exitCause(ctx, r))
	}
	return copyFault{error: failure}, true
}

// awaitCrash waits for the exit of a server that has stopped answering. A crash ends the sessions first.
func (f *follower) awaitCrash(ctx context.Context, r *postmaster.Run) {
	if !r.WasReady.Load() || !r.Alive() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, exitDelay)
	defer cancel()
	if _, err := f.actionConn.Query(ctx, r, "select"); err != nil && !errors.Is(err, sqlconn.ErrRefused) {
		select {
		case <-r.Gone:
		case <-ctx.Done():
		}
	}
}

// checkFiles fails if a database lacks the files without which no server starts, and no rejoin can tell where it ends.
// A directory with other content is left to checkOwnData.
func (f *follower) checkFiles() error {
	damage := copycheck.FindFileDamage(f.inst)
	if damage == nil || f.reclone {
		return nil
	}
	if data, _ := f.inst.Data(); data == engine.DataUnknown && !f.isCopyOfPrimary() {
		return nil
	}
	return copyFault{error: damage}
}

// isCopyOfPrimary reports whether pg_control or the WAL has the primary's system identifier.
func (f *follower) isCopyOfPrimary() bool {
	id, err := pgwal.ReadSystemID(f.cfg.DataDir)
	return (err == nil && strconv.FormatUint(id, 10) == f.systemID) ||
		pgwal.FindSystemID(f.inst.Path("pg_wal")) == f.systemID
}

// hasChangedSince reports whether a file below dir has changed since t. A time in the future is no evidence.
func hasChangedSince(dir string, t time.Time) (changed bool) {
	_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error { // It ends only with SkipAll.
		var info unix.Stat_t
		if unix.Lstat(name, &info) == nil && info.Mode&unix.S_IFMT == unix.S_IFREG {
			changed = info.Ctim.Nano() > t.UnixNano() && info.Ctim.Nano() <= clock.Now().UnixNano()
		}
		if changed {
			return fs.SkipAll
		}
		return nil
	})
	return changed
}

// checkSurroundings returns an error unless this host's disks and the primary are seen to work.
func (f *follower) checkSurroundings(ctx context.Context) error {
	if err := f.checkMounts(); err != nil {
		return err
	}
	for _, dir := range f.inst.DataDirs() {
		if err := cmp.Or(f.user.ProbeFileSystem(dir), dbuser.CheckFreeSpace(dir, uint64(datadir.Headroom(0)))); err != nil {
			return err
		}
	}
	up, err := f.connectPrimary(ctx)
	if err != nil {
		return err
	}
	up.Close(ctx)
	return f.checkNewTablespaces(ctx)
}

// listSessionSettings asks the primary which settings a session can set for itself. Without an answer, none is excused.
func (f *follower) listSessionSettings(ctx context.Context) (names []string) {
	conn, err := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if err != nil {
		return nil
	}
	defer sqlconn.CloseConn(ctx, conn)
	rows, _ := sqlconn.Query(ctx, conn, "select lower(name) from pg_settings where context ~ 'user|backend'")
	for _, row := range rows {
		names = append(names, row.Text(0))
	}
	return names
}

// checkMounts fails if a file system or a tablespace of the copy is missing.
func (e *Engine) checkMounts() error {
	links, err := instance.OwnTablespaces(e.cfg.DataDir)
	err = cmp.Or(e.inst.CheckMounted(), err)
	for oid := range links {
		err = cmp.Or(err, e.checkTablespace(e.inst.Path("pg_tblspc/"+oid)))
	}
	return err
}

// checkNewTablespaces fails if replay could not create one of the primary's tablespaces on this host, which makes the
// server exit. A primary that admits only replication connections cannot be asked, and may be the reason for the clone.
func (f *follower) checkNewTablespaces(ctx context.Context) error {
	conn, err := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if err != nil && sqlconn.LoginRefused(err) && !sqlconn.HasCode(err, sqlconn.CodeTooMany) {
		return nil
	}
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	rows, err := sqlconn.Query(ctx, conn, `select oid, path from pg_tablespace, pg_tablespace_location(oid) path
		where path like '/%'`)
	own, errOwn := instance.OwnTablespaces(f.cfg.DataDir)
	for _, row := range rows {
		if own[row.Text(0)] != "" {
			continue
		}
		if err := f.user.CheckWritable(row.Text(1)); err != nil {
			return fmt.Errorf("create the directory of the primary's new tablespace on this host: %w", err)
		}
	}
	return cmp.Or(err, errOwn)
}

// replaceFaulty clones a copy that nothing else has repaired.
func (f *follower) replaceFaulty(ctx context.Context, attempt supervisor.RepairAttempt, cause error) error {
	up, err := f.connectPrimary(ctx)
	if err != nil {
		return err
	}
	defer up.Close(ctx)
	f.end = up.End
	f.systemID = up.SystemID
	f.isRepair = f.lost == nil || !f.lost.Diverged // A refused rewind says nothing against the next clone.
	if !f.isCopyOfPrimary() {
		return attempt.AskOperator(fmt.Errorf("%w, and nothing shows that this is a copy of %s", cause, f.peer.Host))
	}
	if err := up.EnsureSlot(ctx, f.receiver, f.slotLost(ctx, up)); err != nil {
		return fmt.Errorf("reserve WAL on %s: %w", f.peer.Host, err)
	}
	if err := errors.Join(f.readOwn(), f.openArchive(ctx, up)); err != nil {
		return attempt.AskOperator(fmt.Errorf("%w; %w", cause, err))
	}
	if f.lost == nil {
		f.compareForClone(ctx, up)
	}
	up.Close(ctx)
	err = f.clonePrimary(ctx, cause.Error())
	if _, failed := errors.AsType[cloneFailure](err); failed && ctx.Err() == nil && !errors.Is(err, engine.ErrNeedsClone) {
		return attempt.AskOperator(fmt.Errorf("%w; %w", cause, err))
	}
	return err
}
