//go:build linux

package mariadb

import (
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
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/internal/clock"
)

// clone copies the primary into a sibling of the data directory, which stays untouched until the copy is complete.
// why explains why a clone is unavoidable.
func (f *rejoin) clone(ctx context.Context, why string) error {
	if err := f.permitClone(ctx); err != nil {
		return err
	}
	set, err := f.checkClone(ctx, why)
	if err == nil {
		err = f.checkCloneVersion(ctx, why)
	}
	if err != nil {
		return err
	}
	began := clock.Now()
	err = f.cloneHistory().Replace(ctx, why, copies.Source{
		Remove:       os.RemoveAll,
		Reserve:      f.reserveSpace,
		Stop:         f.stopForClone,
		Copy:         f.copyPrimary,
		Prepare:      func(ctx context.Context, dir string) error { return f.prepareClone(ctx, dir, set) },
		CheckStopped: f.checkStopped,
		SaveOld:      f.saveDataDir,
		Prune:        f.pruneSavedDirs,
	})
	if err != nil {
		return err
	}
	f.cloneHistory().Installed()
	f.log.InfoContext(ctx, "clone complete", slog.Duration("took", clock.Since(began)))
	r, err := f.ensureRunning(ctx, false)
	if err == nil {
		err = f.startReplication(ctx, r)
	}
	if err != nil && ctx.Err() == nil {
		f.cloneHistory().Trouble(err) // Another clone would not fix this error.
	}
	return err
}

// reserveSpace checks the free space before the server stops. The primary's size arrives only with the backup, but a
// standby that replicates has about the same. Any other may be far larger, and must not be refused for that.
func (f *rejoin) reserveSpace(ctx context.Context) error {
	quick, cancel := context.WithTimeout(ctx, quickQueryTimeout)
	defer cancel()
	var size int64
	if status, err := f.adminConn.ReplicaStatus(quick); err == nil && status.Receiving {
		size = backup.MinSize(f.cfg.DataDir)
	}
	return f.checkRoom(ctx, size)
}

// checkRoom refuses a clone of size bytes that does not fit beside the existing data.
func (f *rejoin) checkRoom(ctx context.Context, size int64) error {
	lacks, err := fsutil.FindShortage(map[string]int64{filepath.Dir(f.cfg.DataDir): size + copies.Headroom(size)}, false)
	if err != nil || lacks == nil {
		return err
	}
	var saved uint64
	kept, _ := f.siblingDirs().Kept() // They are only a hint.
	for _, dir := range kept {
		bytes, _ := fsutil.DirSize(ctx, dir)
		saved += bytes
	}
	return f.siblingDirs().NoSpaceError(lacks, int64(saved))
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
	// A running replica has applied more since the last query, which would count as diverged.
	return f.queryPrimary(ctx)
}

func (f *rejoin) copyPrimary(ctx context.Context, dir string) error {
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Lchown(dir, f.user.UID, f.user.GID)); err != nil {
		return fmt.Errorf("create the clone directory: %w", err)
	}
	if err := f.receiveBackup(ctx, dir); err != nil {
		return errors.Join(fmt.Errorf("clone %s: %w", f.peer.Host, err), os.RemoveAll(dir))
	}
	return nil
}

// prepareClone makes a backup ready to start. set holds the settings from the option files.
func (f *rejoin) prepareClone(ctx context.Context, dir string, set map[string]string) error {
	if err := f.prepareBackup(ctx, dir); err != nil {
		return err
	}
	if err := f.inst.KeepHostFiles(dir, set); err != nil {
		return err
	}
	// The backup tools leave files such as table definitions unsynced, and the server never syncs files that it only
	// reads. A power loss would empty them.
	return copies.SyncTree(dir)
}

// checkClone rejects a clone that is not allowed or cannot succeed. It returns the settings from the option files.
func (f *rejoin) checkClone(ctx context.Context, why string) (map[string]string, error) {
	if data, _ := f.inst.DataState(); data == engine.DataPresent && !f.cfg.Rejoin.AllowClone && !f.reclone {
		return nil, fmt.Errorf("%w: %s; set rejoin.allow_clone, or copy the data manually", engine.ErrNeedsClone, why)
	}
	for _, name := range []string{instance.BackupProgram, instance.UnpackProgram} { // Check before stopping the server.
		if _, err := instance.FindProgram(f.cfg.BinDir, name); err != nil {
			return nil, err
		}
	}
	set, err := f.inst.ReadOptions(ctx)
	if err != nil {
		return nil, err
	}
	if outside := f.inst.ExternalDataDirs(set); len(outside) > 0 {
		return nil, fmt.Errorf("clone %s: a clone replaces only data_dir, so the server would keep using the old files "+
			"of %s; move them into data_dir", f.peer.Host, strings.Join(outside, ", "))
	}
	// The clone brings the list of plugins with it.
	if err := f.inst.CheckStartable(ctx, f.checkConn); err != nil && !errors.Is(err, instance.ErrPluginsUnknown) {
		return nil, fmt.Errorf("clone %s: %w", f.peer.Host, err)
	}
	return set, nil
}

func (e *Engine) siblingDirs() copies.Place {
	return copies.Place{Dir: e.cfg.DataDir, User: e.user}
}

// cloneHistory returns the record of clone attempts from this primary.
func (f *rejoin) cloneHistory() copies.Clones {
	return copies.Clones{Place: f.siblingDirs(), Primary: f.peer.Host, Log: f.log}
}

// prepareBackup makes a backup consistent and records the position from which it will replicate.
func (f *rejoin) prepareBackup(ctx context.Context, dir string) error {
	f.reportProgress(engine.Progress{Step: "clone", Detail: "preparing the backup"})
	cmd, err := f.inst.Command(ctx, instance.BackupProgram, "--prepare", "--target-dir="+dir)
	if err != nil {
		return err
	}
	defer instance.KillWithAgent(cmd)()
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("prepare the backup: %w: %s", err, instance.LastLines(string(output)))
	}
	begin, err := f.backupPosition(ctx, dir)
	if err != nil {
		return err
	}
	was := f.inst.ReadMeta() // Former mirrors know this host, whatever data it has.
	return f.inst.WriteMetaIn(dir, instance.Meta{
		SystemID: f.up.systemID, Role: instance.WasMirror, Behind: true, Begin: begin, Fresh: true,
		Partner: was.Partner, Mirror: was.Mirror, Dedicated: was.Dedicated,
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
		err = fmt.Errorf("the primary no longer has %s; keep binary logs for longer (binlog_expire_logs_seconds)", fields[0])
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
		return copies.StartedError(servers[0].PID)
	}
	return err
}

// saveDataDir moves the data directory away, together with the transactions that only its logs have.
func (f *rejoin) saveDataDir(ctx context.Context) error {
	if empty, err := instance.IsEmptyDir(f.cfg.DataDir); err != nil || empty {
		return err
	}
	interim, err := f.exportExternalLogs(ctx)
	if err == nil {
		err = f.checkStopped() // Again, because an export may take minutes.
	}
	if err != nil {
		return err
	}
	aside := f.siblingDirs().AsideName()
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: "saving the old data directory as " + aside})
	if err := copies.Rename(f.cfg.DataDir, aside); err != nil {
		return err
	}
	if exported := f.summarizeReplaced(ctx, aside); exported && interim != "" {
		return os.RemoveAll(interim)
	}
	return nil
}

// exportExternalLogs saves the unique transactions if a log is outside the data directory, and returns where, or "".
// Once the directory has moved, the clone resets such a log, also after a crash or a failed export (rule R28).
func (f *rejoin) exportExternalLogs(ctx context.Context) (string, error) {
	was := f.withLogPaths(f.cfg.DataDir)
	isExternal := func(log string) bool { return log != "" && !fsutil.IsWithin(f.cfg.DataDir, log) }
	if !isExternal(was.Binlog) && !isExternal(was.Relay) {
		return "", nil
	}
	u := f.findUnique(was, f.replaced)
	s := f.summarize(u, was, discard.SaveAndWarn)
	if !s.onlyCopy() {
		return "", nil
	}
	err := f.exportToNewDir(ctx, u, &s)
	return s.Directory, err
}

// finishSwap completes a swap that a crash interrupted after the old data directory was moved away.
func (e *Engine) finishSwap() error {
	empty, err := instance.IsEmptyDir(e.cfg.DataDir)
	if err != nil || !empty || !fsutil.Exists(e.cfg.DataDir+instance.ClonedSuffix) {
		return err
	}
	e.log.Info("completing an interrupted swap of the data directory")
	return copies.Rename(e.cfg.DataDir+instance.ClonedSuffix, e.cfg.DataDir)
}
