//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// diskWarningPercent is the file system usage, in percent, that raises a warning.
	diskWarningPercent = 90
	// minDataRoom is the free space, in bytes, for the small files that a promotion and its checkpoint create.
	minDataRoom = 1 << 20

	storageRemedy = "free some space, or restore the directory's owner, permissions and mount"
)

// checkStorage fails if the server could not end recovery or go on writing. At a promotion PostgreSQL creates and
// removes signal files, copies the last WAL segment to the new timeline, writes a history file and pg_control, resets
// unlogged tables in every database and starts a checkpoint. If any of that fails, the server exits.
func (e *Engine) checkStorage(ctx context.Context, a *attempt) error {
	rows, err := a.ask(ctx, `select pg_size_bytes(current_setting('wal_segment_size')),
		(select received_tli from pg_stat_get_wal_receiver()), pg_last_wal_replay_lsn() - 1`)
	if err != nil {
		return err
	}
	segmentSize, err := strconv.ParseUint(rows[0].Text(0), 10, 64)
	if err != nil {
		return fmt.Errorf("read wal_segment_size: %w", err)
	}
	paths := []string{e.cfg.DataDir}
	for _, name := range []string{
		"global", "global/pg_control", "base", "pg_wal", "pg_wal/archive_status", "pg_xact", "pg_subtrans",
		"pg_multixact/members", "pg_multixact/offsets", "pg_twophase", "pg_commit_ts", "pg_logical", "pg_logical/mappings",
		"pg_logical/snapshots", "pg_replslot", "pg_tblspc", "pg_serial", "pg_notify", "pg_snapshots", "pg_dynshmem",
	} {
		paths = append(paths, e.inst.Path(name))
	}
	if err := e.user.CheckWritable(paths...); err != nil {
		return err
	}
	spaces := filesys.Subdirectories(e.inst.Path("pg_tblspc"), "")
	paths = slices.Concat(spaces, filesys.Subdirectories(e.inst.Path("base"), ""))
	for _, space := range spaces {
		for _, version := range filesys.Subdirectories(space, "PG_"+e.inst.Major()+"_") {
			paths = append(append(paths, version), filesys.Subdirectories(version, "")...)
		}
	}
	timeline, errTimeline := strconv.ParseUint(rows[0].Text(1), 10, 32)
	if at, err := pgwal.ParseLSN(rows[0].Text(2)); err == nil && errTimeline == nil {
		paths = append(paths, e.inst.Path("pg_wal/"+pgwal.SegmentName(uint32(timeline), at, segmentSize)))
	}
	// A database, a tablespace or a segment may be removed at any moment.
	if err := e.user.CheckWritableIfExists(paths...); err != nil {
		return err
	}
	if err := dbuser.CheckFreeSpace(e.inst.Path("pg_wal"), 2*segmentSize); err != nil {
		return err
	}
	for _, dir := range append(spaces, e.cfg.DataDir) {
		if err := dbuser.CheckFreeSpace(dir, minDataRoom); err != nil && filesys.Exists(dir) {
			return err
		}
	}
	return nil
}

// checkEndRecovery is the dry run of endRecovery. The settings that could delay or redirect the end of recovery need no
// check, because they are fixed on the server's command line (RecoverySettings).
func (e *Engine) checkEndRecovery(ctx context.Context, a *attempt) error {
	if err := e.checkStorage(ctx, a); err != nil {
		return supervisor.WithRemedy(err, storageRemedy)
	}
	for _, link := range filesys.Subdirectories(e.inst.Path("pg_tblspc"), "") {
		if err := e.checkTablespace(link); err != nil {
			return supervisor.WithRemedy(err, "repair or remount the tablespace's file system")
		}
	}
	if err := e.loginFiles.CheckPromotion(ctx); err != nil {
		return err
	}
	return e.checkFunctions("pg_promote(boolean,integer) pg_wal_replay_resume()")(ctx, a)
}

// checkTablespace fails if a tablespace's disk has failed or is unmounted. Replay reveals neither while it is idle.
func (e *Engine) checkTablespace(link string) error {
	if err := e.user.ProbeFileSystem(link); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	return e.user.Do(func() error { // NFS may deny root the access.
		// Even an empty tablespace has a subdirectory for the version. Without its link, it has just been dropped.
		versions := filesys.Subdirectories(link, "PG_"+e.inst.Major()+"_")
		if target := instance.LinkTarget(link); len(versions) == 0 && target != "" {
			return fmt.Errorf("the files of the tablespace at %s are missing", target)
		}
		return nil
	})
}

// diskWarnings reports file systems that are nearly full. On a full data disk statements fail and the server keeps
// running; on a full WAL disk it exits.
func (e *Engine) diskWarnings(context.Context, *postmaster.Run, sqlconn.QueryFunc) []engine.Warning {
	var found []engine.Warning
	seen := map[unix.Fsid]bool{}
	for _, place := range []struct{ path, what string }{{e.inst.Path("pg_wal"), "WAL"}, {e.cfg.DataDir, "data"}} {
		var fs unix.Statfs_t
		if err := unix.Statfs(place.path, &fs); err != nil || seen[fs.Fsid] || fs.Blocks == 0 {
			continue // checkStorage reports the error.
		}
		seen[fs.Fsid] = true
		if share := usedPercent(fs); share >= diskWarningPercent {
			found = append(found, warning.DiskFilling.With(
				fmt.Sprintf("the %s disk (%s) is %d %% full, %d MB are left",
					place.what, place.path, share, fs.Bavail*uint64(fs.Bsize)>>20), "free some space or enlarge the disk"))
		}
	}
	return found
}

// usedPercent computes usage as df does, because the server cannot use the space reserved for root.
func usedPercent(fs unix.Statfs_t) uint64 {
	used := fs.Blocks - fs.Bfree
	if used+fs.Bavail == 0 {
		return 100
	}
	return used * 100 / (used + fs.Bavail)
}
