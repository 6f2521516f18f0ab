//go:build linux

package mariadb

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// clone copies the primary into a sibling of the data directory, which stays untouched until the copy is complete.
// why explains why a clone is unavoidable.
func (f *rejoin) clone(ctx context.Context, why string) error {
	f.cloneFailed = true
	if err := f.permitClone(ctx); err != nil {
		return err
	}
	if f.isRepair || f.inst.ReadMeta().Unchecked { // Its GTIDs do not show all that it holds, so it is never pruned.
		f.replaced.accepted = false
	}
	err := f.checkClone(ctx, why)
	if err == nil {
		err = f.checkCloneVersion(ctx, why)
	}
	if err != nil {
		return err
	}
	began := clock.Now()
	err = f.cloneHistory().Replace(ctx, why, datadir.Source{
		Remove:       f.layout.Remove,
		Reserve:      f.reserveSpace,
		Stop:         f.stopForClone,
		Copy:         f.copyPrimary,
		Prepare:      f.prepareClone,
		CheckStopped: f.checkStopped,
		SaveOld:      f.saveDataDir,
	})
	if err != nil {
		return err
	}
	f.cloneHistory().Installed()
	f.cloneFailed = false
	f.pairing.removed.Store(false) // That was the old copy, whose metadata may have been unreadable.
	f.incident.reset()
	f.log.InfoContext(ctx, "clone complete", slog.Duration("took", clock.Since(began)))
	r, err := f.startStandby(ctx, false)
	if err == nil {
		err = f.startReplication(ctx, r)
	}
	if err != nil && ctx.Err() == nil {
		f.cloneHistory().Trouble(err) // Another clone would not fix this error.
	}
	return err
}

// cloneOnRequest replaces a copy in any state, unless it is provably another database. Whatever cannot be identified
// is saved for good.
func (f *rejoin) cloneOnRequest(ctx context.Context) error {
	own := f.inst.ReadMeta().SystemID
	if own == "" {
		quick, cancel := context.WithTimeout(ctx, quickQueryTimeout)
		defer cancel()
		own, _ = f.adminConn.SystemID(quick) // The server may be stopped or hang.
	}
	if own = cmp.Or(own, f.inst.InitialSystemID()); own == "" && filesys.Exists(f.inst.Path("PG_VERSION")) {
		own = "a PostgreSQL database"
	}
	if own != "" && own != f.up.systemID {
		return f.foreignError(own)
	}
	return f.clone(ctx, "an operator requested it")
}

// stopForClone stops the server to free its port. The backup arrives there because the partner can always reach it.
func (f *rejoin) stopForClone(ctx context.Context) error {
	f.reportProgress(engine.Progress{Step: "clone", Detail: "waiting for the primary's agent"})
	r, err := f.findServer()
	if err == nil && r != nil {
		err = f.shutDown(ctx, r)
	}
	if err != nil {
		return err
	}
	f.copyCheck.job.Stop(ctx) // It must not take the new copy for the one that it has checked.
	// A running replica has applied more since the last query, which would count as diverged.
	return f.queryPrimary(ctx)
}

func (f *rejoin) copyPrimary(ctx context.Context, dir string) (err error) {
	f.aside, f.layout.FileMode = f.siblingDirs().AsideName(), f.inst.FileMode()
	f.staged, err = f.layout.NewClone(dir, f.aside)
	if err == nil {
		err = f.receiveBackup(ctx, dir)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("clone %s: %w", f.peer.Host, err), f.layout.Remove(dir))
	}
	return nil
}

// prepareClone makes a backup ready to start. A failed one is removed, because the old copy may need the space.
func (f *rejoin) prepareClone(ctx context.Context, dir string) error {
	err := f.prepareBackup(ctx, dir)
	if err == nil {
		err = f.staged.Arrange(ctx)
	}
	if err == nil && f.olderSource { // The host's record would make mariadb-upgrade skip the clone.
		err = f.layout.RemoveFiles([]string{dir + "/mysql_upgrade_info", dir + "/mariadb_upgrade_info"})
	}
	if err != nil {
		return errors.Join(err, f.layout.Remove(dir))
	}
	return nil
}

// checkClone reads the host's layout, and rejects a clone that is not allowed or cannot succeed.
func (f *rejoin) checkClone(ctx context.Context, why string) (err error) {
	if data, _ := f.inst.DataState(); data == engine.DataPresent && !f.cfg.Rejoin.AllowClone && !f.reclone {
		return fmt.Errorf("%w: %s; set rejoin.allow_clone, or copy the data manually", engine.ErrNeedsClone, why)
	}
	f.layout, err = f.inst.ReadLayout(ctx)
	if err != nil {
		return err
	}
	if err = f.inst.CheckCloneTarget(f.layout); errors.Is(err, instance.ErrMountMoves) {
		f.log.WarnContext(ctx, "a disk must be mounted again after the clone", slog.Any("error", err))
		err = nil
	}
	if err == nil {
		err = f.inst.CheckStartable(ctx, f.checkConn)
	}
	if err != nil && !errors.Is(err, instance.ErrPluginsUnknown) { // The clone brings the list of plugins with it.
		return fmt.Errorf("clone %s: %w", f.peer.Host, err)
	}
	return nil
}

func (e *Engine) siblingDirs() datadir.Place {
	return datadir.Place{Dir: e.cfg.DataDir, User: e.user}
}

// cloneHistory returns the record of clone attempts from this primary.
func (f *rejoin) cloneHistory() datadir.Clones {
	return datadir.Clones{Place: f.siblingDirs(), Primary: f.peer.Host, Log: f.log, IsRepair: f.isRepair}
}

// prepareBackup makes a backup consistent and records the position from which it will replicate.
func (f *rejoin) prepareBackup(ctx context.Context, dir string) error {
	f.reportProgress(engine.Progress{Step: "clone", Detail: "preparing the backup"})
	cmd, err := f.inst.Command(ctx, instance.BackupProgram, "--prepare", "--target-dir="+dir)
	if err != nil {
		return err
	}
	defer instance.KillWithAgent(cmd)()
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := proc.RunAtNormalPriority(cmd); err != nil {
		return fmt.Errorf("prepare the backup: %w: %s", err, instance.LastLines(output.String()))
	}
	begin, err := f.backupPosition(ctx, dir)
	if err != nil {
		return err
	}
	was := f.inst.ReadMeta() // Former mirrors know this host, whatever data it has.
	return f.inst.WriteMetaIn(dir, instance.Meta{
		SystemID: f.up.systemID, Role: instance.WasMirror, Behind: true, Begin: begin, Fresh: true, Unchecked: true,
		Pair: f.peer.Pair, ClonedIn: f.peer.Pair, Partner: was.Partner, Mirror: was.Mirror, Dedicated: was.Dedicated,
		BinlogSuspect: was.BinlogSuspect, InheritedExpiry: was.InheritedExpiry,
	})
}

// backupPositionTimeout bounds the query for a backup's position, for which the primary scans one binlog file.
const backupPositionTimeout = 5 * time.Minute

// backupPosition returns the last GTIDs in a backup. The primary derives them from file and offset, because
// mariadb-backup records gtid_current_pos, which may include transactions that are not in the primary's binlog.
func (f *rejoin) backupPosition(ctx context.Context, dir string) (string, error) {
	var text []byte
	var err error
	for _, name := range []string{"mariadb_backup_binlog_info", "xtrabackup_binlog_info"} {
		if text, err = os.ReadFile(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if err != nil {
		return "", fmt.Errorf("determine the backup's binlog position: %w", err)
	}
	fields := strings.Split(strings.TrimSpace(string(text)), "\t")
	offset, err := strconv.ParseUint(fields[min(1, len(fields)-1)], 10, 64)
	if err != nil {
		return "", fmt.Errorf("determine the backup's binlog position: cannot parse %q", text)
	}
	s, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return "", err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(ctx, backupPositionTimeout)
	defer cancel()
	found, err := s.QueryRow(ctx, "select binlog_gtid_pos(?, ?) as position", filepath.Base(fields[0]), offset)
	if err == nil && found["position"] == "" {
		err = fmt.Errorf("the primary cannot read %s: if it has expired, raise binlog_expire_logs_seconds; "+
			"if it is corrupt, run FLUSH BINARY LOGS on the primary", fields[0])
	}
	if err != nil {
		return "", fmt.Errorf("determine the backup's binlog position: %w", err)
	}
	return found["position"], nil
}

// checkStopped fails if a server runs on the data directory.
func (e *Engine) checkStopped() error {
	servers, err := instance.FindServers(e.cfg.DataDir)
	if len(servers) > 0 {
		return datadir.StartedError(servers[0].PID)
	}
	return err
}

// saveDataDir moves the old copy away, together with the transactions that only its logs have.
func (f *rejoin) saveDataDir(ctx context.Context) error {
	if err := f.moveOutdatedExport(); err != nil {
		return fmt.Errorf("move the export of an earlier rejoin out of %s: %w", f.cfg.DataDir, err)
	}
	logs := f.layout.ExternalLogs()
	aside := cmp.Or(f.aside, f.siblingDirs().AsideName())
	if data, _ := f.inst.DataState(); data == engine.DataEmpty || data == engine.DataIncomplete {
		if empty, err := filesys.EmptyDir(f.cfg.DataDir); err != nil || !empty {
			if err := datadir.Rename(f.cfg.DataDir, aside); err != nil {
				return err
			}
			_ = os.RemoveAll(aside) // The clone has the same files. A warning names what is left.
		}
		return f.installExternal(ctx, nil) // Logs on another disk may be all that is left of a lost one (rule R28).
	}
	if err := f.checkTruncatedFiles(ctx); err != nil {
		return err
	}
	if err := f.keepBinlog(ctx, f.withLogPaths(f.cfg.DataDir).Binlog, linkOnly); err != nil { // It may be the damage.
		f.log.WarnContext(ctx, "the old binlog stays only with the saved data directory", slog.Any("error", err))
		f.replaced.accepted = false // Neither that directory nor logs outside it are deleted then.
	}
	u, estimate := f.summarizeDataDir(f.cfg.DataDir)
	interim, err := f.exportExternalLogs(ctx, u, estimate)
	if err == nil {
		err = f.checkStopped() // Again, because an export may take minutes.
	}
	if err != nil {
		return err
	}
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: "saving the old data directory as " + aside})
	estimate.Directory = aside
	s, complete, err := f.moveDataDir(ctx, estimate)
	if err != nil {
		return err
	}
	if complete && s.contains(f.tail) {
		err = os.RemoveAll(f.tail.Directory)
	}
	if complete && interim != "" {
		err = errors.Join(err, os.RemoveAll(interim))
	}
	if err != nil {
		f.log.WarnContext(ctx, "could not delete a second copy of the saved transactions", slog.Any("error", err))
	}
	if !complete || !s.Verified {
		logs = nil // They may hold more than was exported (rule R28).
	}
	return f.installExternal(ctx, logs)
}

// moveDataDir moves the old copy to the estimate's directory, and makes the rejoin's one report. complete is true if
// the directory then has an export of all its unique transactions, and a summary.
func (f *rejoin) moveDataDir(ctx context.Context, estimate summary) (s summary, complete bool, err error) {
	defer f.notices.Expire()
	var exported bool
	summarized, err := f.savedStore().Move(f.peer, f.cfg.DataDir, estimate.Directory, f.toReport(estimate).divergence(),
		func() datadir.SavedDescription {
			s, exported = f.exportReplaced(ctx, estimate.Directory)
			report := f.toReport(s)
			if exported && s.contains(f.tail) {
				report = s // The caller deletes the other directory.
			}
			f.saved = summary{}
			return s.forStore(report)
		})
	return s, summarized && exported && s.Incomplete == "", err
}

// installExternal replaces the files outside the data directory with the clone's. It saves all but the obsolete ones.
func (e *Engine) installExternal(ctx context.Context, obsolete []string) error {
	l := e.inst.LayoutFor(nil)
	if err := l.RemoveFiles(obsolete); err != nil {
		return err
	}
	saved, err := l.Install(e.cfg.DataDir + instance.ClonedSuffix)
	if len(saved) > 0 {
		e.log.InfoContext(ctx, "saved the replaced files outside the data directory", slog.Any("directories", saved))
	}
	return err
}

// exportExternalLogs saves the unique transactions if a log is outside the data directory, and returns where, or "".
// Once the directory has moved, a crash or a failed export would leave them undescribed (rule R28).
func (f *rejoin) exportExternalLogs(ctx context.Context, u unique, s summary) (string, error) {
	was := f.withLogPaths(f.cfg.DataDir)
	isExternal := func(log string) bool { return log != "" && !filesys.IsWithin(f.cfg.DataDir, log) }
	if !s.onlyCopy() || (!isExternal(was.Binlog) && !isExternal(was.Relay)) {
		return "", nil
	}
	// The originals stay for now, so the draft does too. The export is temporary, and needs no summary.
	s, err := f.extract(ctx, u, s, func(summary) datadir.SavedDescription {
		return datadir.SavedDescription{Report: f.saved.divergence()}
	})
	return s.Directory, err
}

// finishSwap completes a swap that a crash interrupted after the old data directory was moved away.
func (e *Engine) finishSwap(ctx context.Context) error {
	empty, err := filesys.EmptyDir(e.cfg.DataDir)
	if err != nil || !empty || !filesys.Exists(e.cfg.DataDir+instance.ClonedSuffix) {
		return err
	}
	e.log.InfoContext(ctx, "completing an interrupted swap of the data directory")
	if err := e.installExternal(ctx, nil); err != nil {
		return err
	}
	return datadir.Rename(e.cfg.DataDir+instance.ClonedSuffix, e.cfg.DataDir)
}

// setClonePosition sets a clone's replication position. It resets the logs first, because logs outside the data
// directory belong to the replaced data.
func (f *rejoin) setClonePosition(ctx context.Context) error {
	if err := f.adminConn.ResetReplica(ctx); err != nil {
		return err
	}
	begin, err := binlog.ParsePosition(f.inst.ReadMeta().Begin)
	if err != nil {
		return err
	}
	if err := f.restartBinlog(ctx, f.up.history, begin); err != nil {
		return err
	}
	if err := f.advanceSequences(ctx); err != nil {
		return err
	}
	// The position must be on disk first, or a power loss would leave the stale one that the backup has.
	if err := f.adminConn.ExecAll(ctx, "flush local engine logs"); err != nil {
		return err
	}
	if err := f.inst.UpdateMeta(func(n *instance.Meta) { n.Begin = "" }); err != nil {
		return err
	}
	return os.RemoveAll(f.inst.Path(sequencesFile))
}
