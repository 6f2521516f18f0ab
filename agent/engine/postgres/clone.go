//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// clonePrimary restores or takes a base backup beside the data directory, which stays untouched until the copy is
// complete. why explains why neither streaming nor pg_rewind can work.
func (f *follower) clonePrimary(ctx context.Context, why string) error {
	if err := f.checkDiscard(ctx); err != nil {
		return err
	}
	if !f.cfg.Rejoin.AllowClone && !f.reclone {
		return fmt.Errorf("%w: %s; set rejoin.allow_clone, or copy the data manually", engine.ErrNeedsClone, why)
	}
	if f.lost != nil && !f.lost.Diverged && f.cloneHistory().IsInstalled() {
		f.lost.Unverified = false // A clone that fell behind before it streamed has only what this primary has sent.
	}
	// A backup gets one attempt, because the same backup would fail in the same way.
	mayRestore := f.cfg.Rejoin.CloneCommand != "" && !f.cloneHistory().Tried()
	began := clock.Now()
	step := "clone"
	var layout cloneLayout
	err := f.cloneHistory().Replace(ctx, why, datadir.Source{
		Remove: f.removeClone,
		Reserve: func(ctx context.Context) (err error) {
			layout, err = f.reserveSpace(ctx)
			return err
		},
		Stop: f.freeSlot,
		Copy: func(ctx context.Context, dir string) error {
			if mayRestore && !f.restored && f.restoreBackup(ctx, dir, layout) {
				step = archive.RestoreStep
				return nil
			}
			return f.baseBackup(ctx, dir, layout)
		},
		Prepare:      func(ctx context.Context, dir string) error { return f.prepareClone(ctx, dir, step, layout) },
		CheckStopped: f.checkStopped,
		SaveOld:      f.saveDataDirs,
	})
	if err != nil {
		return cloneFailure{err}
	}
	f.forgetFormerCopy()
	f.removeCloneMarks(ctx)
	restored := step == archive.RestoreStep
	f.log.InfoContext(ctx, "clone complete", slog.Bool("from_backup", restored),
		slog.Duration("took", clock.Since(began).Round(logPrecision)))
	if restored {
		return f.startRestored(ctx)
	}
	f.cloneHistory().Installed()
	return f.startCopy(ctx)
}

// forgetFormerCopy drops what was known about the data that a clone or a rewind has replaced.
func (f *follower) forgetFormerCopy() {
	f.incident = incident{}
	f.lost = nil
	f.lostInFiles = nil
	f.copyCheck.before.Store(nil)
}

// cloneOnRequest clones a standby that may be healthy.
func (f *follower) cloneOnRequest(ctx context.Context, up *sqlconn.Upstream) error {
	f.compareForClone(ctx, up)
	up.Close(ctx)
	f.cloneHistory().Forget()
	return f.clonePrimary(ctx, "an operator requested it")
}

// compareForClone compares a standby in any state with the primary. If that is proved to have all of its WAL, its old
// directory counts towards rejoin.keep_diverged; otherwise the directory is kept.
func (f *follower) compareForClone(ctx context.Context, up *sqlconn.Upstream) {
	if r, _ := f.currentRun(); r != nil {
		ctx, cancel := context.WithTimeout(ctx, streamTimeout) // The server may hang.
		defer cancel()
		streaming, _ := f.actionConn.Query(ctx, r,
			"select where "+isStreamingSQL+" and current_setting('primary_conninfo') = $1", f.conninfo)
		detached, _ := f.actionConn.Query(ctx, r,
			"select where pg_is_in_recovery() and current_setting('primary_conninfo') = ''")
		replayed := len(detached) > 0 && f.awaitLocalReplay(ctx, r) == nil // Only then is the end of its WAL known.
		own, err := f.queryHistory(ctx, r)
		if err == nil && up.Refresh(ctx) == nil {
			rel := pgwal.Relate(own, up.History)
			if len(streaming) > 0 || (rel.Diverged && !rel.SameTimeline && replayed) {
				f.lost = &walreport.Divergence{Own: own, Relation: rel, SegmentSize: f.archive.SegmentSize}
				f.lost.Unverified = f.compareTail(ctx, up.Fetch, own, rel.Common.At, f.lost.SegmentSize) != nil
			}
		}
	}
	if f.lost == nil {
		f.compareFiles(ctx, up.History)
	}
}

// reserveSpace deletes what failed attempts have left, and returns the layout of a clone that fits.
func (f *follower) reserveSpace(ctx context.Context) (cloneLayout, error) {
	f.reportProgress(engine.Progress{Step: "clone", Detail: "querying the primary's size and tablespaces"})
	if err := os.RemoveAll(f.commonWALDir()); err != nil {
		return cloneLayout{}, fmt.Errorf("clean up after an interrupted rewind: %w", err)
	}
	s, err := f.queryLayout(ctx)
	if err == nil && f.isRestoring() {
		err = f.discardRestored(ctx)
	}
	if err != nil {
		return s, err
	}
	return s, f.makeRoom(ctx, s)
}

// checkStopped fails if a server runs on the data directory.
func (e *Engine) checkStopped() error {
	r, err := e.currentRun()
	if r != nil {
		return datadir.StartedError(r.PID)
	}
	return err
}

// prepareClone gives a complete copy this host's configuration and tablespace paths.
func (f *follower) prepareClone(ctx context.Context, dir, step string, s cloneLayout) error {
	// Read again, to keep edits made during the backup. The files of a backup that failed are not this host's.
	if !f.restored {
		if err := f.readOwn(); err != nil {
			return err
		}
	}
	if err := f.repairOwn(dir); err != nil {
		return err
	}
	if former := f.formerDir(); filesys.Exists(former) {
		if err := hostfiles.CopyDatabaseAttributes(ctx, former, dir, f.user); err != nil {
			f.log.WarnContext(ctx, "the clone lacks some attributes of the old files", slog.Any("error", err))
		}
	}
	if err := f.prepareCopy(dir, step); err != nil {
		return err
	}
	return f.placeTablespaces(dir, s.spaces)
}

// startCopy starts a complete clone or rewound directory. Another clone would not fix a failure here.
func (f *follower) startCopy(ctx context.Context) error {
	if err := f.dropSavedOwnFiles(); err != nil {
		return err
	}
	r, err := f.startStandby(ctx, pgconf.RunSettings{Upstream: f.conninfo, Slot: f.receiver})
	if err == nil {
		err = f.awaitStreaming(ctx, r)
	}
	if err != nil && ctx.Err() == nil {
		f.cloneHistory().Trouble(err)
	}
	return err
}

// freeSlot waits until the mirror's replication slot is unused. The base backup uses that slot so that no WAL is lost
// before the first start. This host's server may hold it, or the sender of an interrupted backup until it times out.
func (f *follower) freeSlot(ctx context.Context) error {
	r, err := f.currentRun()
	if err != nil {
		return err
	}
	if r != nil {
		if err := f.stopServer(ctx, r); err != nil {
			return err
		}
	}
	conn, err := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if err != nil {
		// pg_basebackup needs no database connection, and reports a busy slot itself.
		f.log.InfoContext(ctx, "could not check the replication slot", slog.Any("error", err))
		return ctx.Err()
	}
	defer sqlconn.CloseConn(ctx, conn)
	ctx, cancel := context.WithTimeoutCause(ctx, streamTimeout, errors.New("another receiver uses it"))
	defer cancel()
	for {
		rows, err := sqlconn.Query(ctx, conn, "select from pg_replication_slots where slot_name = $1 and active", f.receiver)
		if err == nil && len(rows) == 0 {
			return nil
		}
		if err == nil {
			err = postmaster.Pause(ctx)
		}
		if err != nil {
			return fmt.Errorf("wait for the slot %s at %s: %w", f.receiver, f.peer.Host, err)
		}
	}
}

// baseBackup copies the primary into a fresh directory.
func (f *follower) baseBackup(ctx context.Context, dir string, s cloneLayout) error {
	if err := hostfiles.MakeDir(dir, f.formerDir(), f.user); err != nil {
		return fmt.Errorf("create the clone directory: %w", err)
	}
	// Do not use the mirror's application_name: a backup must not acknowledge commits, because it is deleted if it fails.
	params, err := f.inst.ToolConninfo(ctx, f.peer.Address, sqlconn.CloneName)
	if err != nil {
		return err
	}
	args := []string{"--pgdata=" + dir, "--dbname=" + sqlconn.DSN(params), "--format=plain",
		"--wal-method=stream", "--slot=" + f.receiver, "--checkpoint=fast", "--progress", "--no-password"}
	if f.cfg.Rejoin.CloneRate != "" {
		args = append(args, "--max-rate="+f.cfg.Rejoin.CloneRate)
	}
	wal, err := f.createWALDir()
	if err != nil {
		return errors.Join(err, f.removeBackup(dir, wal, s))
	}
	if wal != "" {
		args = append(args, "--waldir="+wal)
	}
	for _, t := range s.spaces {
		if err := t.prepare(f.user); err != nil {
			return errors.Join(err, f.removeBackup(dir, wal, s))
		}
		args = append(args, "--tablespace-mapping="+escapeMapping(t.source)+"="+escapeMapping(t.workDir()))
	}
	endCheckpoint := f.reportPrimaryCheckpoint(ctx, "clone")
	defer endCheckpoint()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	fits := s.size > 0
	err = f.inst.StreamTool(ctx, func(line string) {
		p, ok := f.toolLine("clone", line)
		if ok {
			endCheckpoint()
		}
		if ok && !fits && p.Total > 0 {
			fits = true
			if err := f.stillFits(p, s); err != nil {
				cancel(err)
			}
		}
	}, "pg_basebackup", args...)
	if err != nil {
		return errors.Join(f.explainBackupError(err), f.removeBackup(dir, wal, s))
	}
	return nil
}

// escapeMapping escapes a path for --tablespace-mapping.
func escapeMapping(path string) string { return strings.ReplaceAll(path, "=", `\=`) }

// removeBackup deletes a backup that failed.
func (f *follower) removeBackup(dir, wal string, s cloneLayout) error {
	var wrong []error
	if wal != "" {
		wrong = append(wrong, os.RemoveAll(wal))
	}
	for _, t := range s.spaces {
		wrong = append(wrong, os.RemoveAll(t.workDir()))
	}
	return errors.Join(append(wrong, os.RemoveAll(dir))...)
}

// stillFits compares the size that pg_basebackup reports with the free space, if the size was unknown before.
func (f *follower) stillFits(p engine.Progress, s cloneLayout) error {
	s.size = p.Total
	lacks, err := filesys.FindShortage(s.requiredSpace(filepath.Dir(f.cfg.DataDir)), true)
	if err != nil || lacks == nil {
		return err
	}
	if need := lacks.Need - p.Done; need > lacks.Free {
		return fmt.Errorf("%w: it needs another %s in %s, but only %s are free; free some space",
			datadir.ErrNoSpace, engine.Bytes(need),
			lacks.Dir, engine.Bytes(lacks.Free))
	}
	return nil
}

// prepareCopy prepares a new data directory before it can be started. It installs the restart gate, marks the directory
// as not yet consistent, restores this host's configuration and removes the partner's run.conf.
func (f *follower) prepareCopy(dir, step string) error {
	files, err := dbuser.Open(dir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if err := f.restoreLayout(files); err != nil {
		return err
	}
	if err := files.Mkdir(pgconf.AgentDir); err != nil {
		return err
	}
	if err := errors.Join(files.Remove(pgconf.RunFile), files.Remove(drift.NewMirrorFile)); err != nil {
		return err
	}
	if _, first := f.own.FromSetup(); first || (step != "rewind" && len(f.own) == 0) {
		if err := files.Write(drift.NewMirrorFile, nil, 0o600, true); err != nil {
			return err
		}
	}
	if err := files.Write(pgconf.IncompleteFile, []byte(step+" of "+f.peer.Host+"\n"), 0o600, true); err != nil {
		return err
	}
	return f.fillGate(files)
}

// saveDataDirs moves the data directory aside, and that of an interrupted rewind.
func (f *follower) saveDataDirs(ctx context.Context) error {
	// This comes first, because only a data directory in its place shows that the rewind was of other data.
	if err := f.saveUnfinished(ctx, f.cfg.DataDir+instance.RewindingSuffix); err != nil {
		return err
	}
	if archive.IsDiscarded(f.inst) { // Saving it would prune the directory that it has replaced.
		unused := f.cfg.DataDir + instance.CloningSuffix
		if err := errors.Join(datadir.Rename(f.cfg.DataDir, unused), f.removeClone(unused)); err != nil {
			return err
		}
	}
	empty, err := filesys.EmptyDir(f.cfg.DataDir)
	switch {
	case err != nil, empty:
		return err
	case filesys.Exists(f.inst.Path(pgconf.IncompleteFile)):
		return f.saveUnfinished(ctx, f.cfg.DataDir)
	default:
		return f.saveDatabase(ctx)
	}
}

// finishSwap completes a swap that a crash interrupted after the data directory was moved away and before the clone or
// rewound directory took its place.
func (e *Engine) finishSwap() error {
	empty, err := filesys.EmptyDir(e.cfg.DataDir)
	if err != nil || !empty {
		return err
	}
	for _, whole := range []string{
		// Written last.
		e.cfg.DataDir + instance.ClonedSuffix, filepath.Join(e.cfg.DataDir+instance.RewindingSuffix, pgconf.IncompleteFile),
	} {
		if filesys.Exists(whole) {
			e.log.Info("completing an interrupted swap of the data directory")
			return datadir.Rename(strings.TrimSuffix(whole, "/"+pgconf.IncompleteFile), e.cfg.DataDir)
		}
	}
	return nil
}

// cloneHistory returns the record of clones from this primary.
func (f *follower) cloneHistory() datadir.Clones {
	return datadir.Clones{Place: f.inst.Beside(), Primary: f.peer.Host, Log: f.log, IsRepair: f.isRepair}
}
