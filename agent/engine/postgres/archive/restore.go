//go:build linux

package archive

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/settings"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

const (
	// sizeInterval is how often a restore's directory is measured.
	sizeInterval = 5 * time.Second
	// stallTimeout is how long clone_command may run without writing.
	stallTimeout = 15 * time.Minute
)

// RestoreBackup creates the directory with clone_command, checks that it can become a standby of the primary, and adds
// the archived WAL. walDir, unless it is "", is an empty directory for pg_wal. size is the expected number of bytes.
func (s Source) RestoreBackup(ctx context.Context, connect Connect, walDir string, size int64) error {
	if err := hostfiles.MakeDir(s.Dir, s.Inst.Cfg.DataDir, s.Inst.User); err != nil {
		return fmt.Errorf("create the clone directory: %w", err)
	}
	if err := s.runCloneCommand(ctx, size); err != nil {
		return err
	}
	files, err := dbuser.Open(s.Dir, s.Inst.User)
	if err != nil {
		return err
	}
	defer files.Close()
	up, err := connect(ctx)
	if err != nil {
		return err
	}
	up.Close(ctx)
	start, err := checkBackup(files, up.SystemID, up.History)
	if err != nil {
		return fmt.Errorf("the restored backup is unusable: %w", err)
	}
	if err := s.prepareBackup(ctx, files, walDir); err != nil {
		return fmt.Errorf("prepare the restored backup: %w", err)
	}
	// An empty host may have no configuration but the backup's.
	restored := pgconf.ReadFiles(filepath.Join(s.Dir, "postgresql.conf"), filepath.Join(s.Dir, pgconf.AutoConf))
	s.Command = cmp.Or(s.Command, restored["restore_command"])
	return s.CatchUp(ctx, connect, start.At)
}

// runCloneCommand reports the directory's growth as progress, and kills the command if there is none for too long.
func (s Source) runCloneCommand(ctx context.Context, size int64) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() {
		cancel(awaitStall(ctx, func() int64 {
			done := instance.DiskUsage(s.Dir)
			s.Report(engine.Progress{Step: "clone", Done: done, Total: max(done, size), Detail: "restoring a backup"})
			return done
		}))
	})
	return s.Inst.RunShell(ctx, "clone_command", s.Inst.Cfg.Rejoin.CloneCommand, s.Dir)
}

// awaitStall returns an error when ctx ends, or when measure has returned the same size for stallTimeout.
func awaitStall(ctx context.Context, measure func() int64) error {
	for last, idle := measure(), time.Duration(0); idle < stallTimeout; {
		if err := clock.Sleep(ctx, sizeInterval); err != nil {
			return err
		}
		idle += sizeInterval
		if size := measure(); size != last {
			last = size
			idle = 0
		}
	}
	return fmt.Errorf("it has written nothing for %v", stallTimeout)
}

// checkBackup returns where the replay of a restored backup begins. The system identifier also proves the major
// version, because pg_upgrade changes both.
func checkBackup(files *dbuser.Files, systemID string, primary pgwal.History) (pgwal.Point, error) {
	control, errControl := files.Root.ReadFile("global/pg_control")
	start, errLabel := ReadBackupStart(files)
	spaces, _ := instance.OwnTablespaces(files.Root.Name())
	spaceMap, _ := files.Root.ReadFile("tablespace_map")
	walLink, _ := files.Root.Readlink("pg_wal")
	switch {
	case errControl != nil || len(control) < 8 || !files.Has("PG_VERSION"):
		return start, errors.New("clone_command has left no data directory in $PGDATA")
	case strconv.FormatUint(binary.NativeEndian.Uint64(control), 10) != systemID:
		return start, fmt.Errorf("it is of database system %d, not %s", binary.NativeEndian.Uint64(control), systemID)
	case errLabel != nil:
		return start, errLabel
	case !primary.Passes(start) || start.At > primary.End().At:
		return start, fmt.Errorf("it begins at %v, which is not in the primary's history; take a new backup", start)
	case len(spaces) > 0 || len(spaceMap) > 0 || walLink != "":
		return start, errors.New("it links to tablespaces or WAL outside $PGDATA, which the old data may still use")
	}
	return start, nil
}

// ReadBackupStart returns where the replay of a base backup or a rewound directory begins.
func ReadBackupStart(files *dbuser.Files) (start pgwal.Point, err error) {
	label, err := files.Root.ReadFile("backup_label")
	var lsn string
	if err == nil {
		_, err = fmt.Sscanf(string(label), "START WAL LOCATION: %s (file %8X", &lsn, &start.Timeline)
	}
	if err == nil {
		start.At, err = pgwal.ParseLSN(lsn)
	}
	if err != nil {
		return start, fmt.Errorf("read backup_label: %w", err)
	}
	return start, nil
}

// prepareBackup removes what pg_basebackup would not have copied, moves pg_wal, and flushes everything to disk.
func (s Source) prepareBackup(ctx context.Context, files *dbuser.Files, walDir string) error {
	err := errors.Join(files.Remove("recovery.signal"), files.Remove("postmaster.pid"), files.Root.Chmod(".", 0o700),
		files.Root.RemoveAll("pg_replslot"), files.Mkdir("pg_replslot"), files.Mkdir("pg_wal"),
		settings.KeepRecord(s.Inst, files))
	if err == nil && walDir != "" {
		move := fmt.Sprintf("cp -R pg_wal/. %[1]s && rm -r pg_wal && ln -s %[1]s pg_wal", proc.ShellQuote(walDir))
		err = errors.Join(s.Inst.RunShell(ctx, "move pg_wal", move, s.Dir), datadir.SyncTree(walDir))
	}
	return errors.Join(err, datadir.SyncTree(s.Dir))
}
