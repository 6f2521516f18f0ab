//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// successorFile, in the saved directory, holds the upgraded database's system identifier. Earlier releases wrote none.
const successorFile = "witness-upgraded-to"

// detachedFile marks the data directory of a standby that did not replicate when the upgrade began. Such a copy may
// have diverged from the primary.
const detachedFile = "witness-not-replicating"

// inServiceQuery returns a row on a primary and on a streaming standby.
const inServiceQuery = `select system_identifier from pg_control_system()
	where not pg_is_in_recovery() or exists (select from pg_stat_wal_receiver where status = 'streaming')`

// recordDetached creates or removes detachedFile, while the old primary still runs.
func (j *job) recordDetached(ctx context.Context) error {
	rows, err := j.query(ctx, j.old.Cfg.Database, inServiceQuery)
	if err != nil {
		return err
	}
	return j.old.User.Do(func() error {
		if len(rows) > 0 {
			return removeAll(j.old.Path(detachedFile))
		}
		return writeFile(j.old.Path(detachedFile), nil, 0o600)
	})
}

// recordSuccessor lets a cleanup notice that the upgraded database was replaced with an unrelated one.
func (j *job) recordSuccessor(systemID string) error {
	if systemID == "" || !filesys.Exists(j.savedDir()) {
		return nil
	}
	return writeFile(filepath.Join(j.savedDir(), successorFile), []byte(systemID+"\n"), 0o600)
}

// CleanUp deletes the data, WAL and tablespaces that an upgrade has kept of the old version, and returns their data
// directory, or "" if there is none. It deletes nothing unless the upgraded database has taken their place.
func CleanUp(
	ctx context.Context, configured instance.Config, in *instance.Instance, dryRun, discardUnarchived bool,
) (string, error) {
	committed, pending, err := instance.ReadUpgrades(configured)
	if err != nil {
		return "", err
	}
	if pending.Pending() {
		return "", fmt.Errorf("nothing was deleted: %w", errPending)
	}
	committed.DataDir = cmp.Or(committed.DataDir, in.Cfg.DataDir)
	j := newJob(in, committed)
	if _, err := os.Lstat(j.savedDir()); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	if err := runAll(
		j.checkFinished,
		func() error { return j.checkInService(ctx) },
		func() error { return j.checkExpendable(discardUnarchived) },
	); err != nil {
		return "", fmt.Errorf("%s was kept: %w", j.savedDir(), err)
	}
	if dryRun {
		return j.savedDir(), nil
	}
	return j.savedDir(), in.User.Do(func() error { return removeCluster(j.savedDir(), j.From) })
}

func (j *job) checkFinished() error {
	switch {
	case j.To == 0:
		return errors.New("the record of its upgrade is missing, so it may hold the only copy of the data")
	case j.Phase != instance.UpgradeFinished:
		return errors.New("the upgrade has not finished on this host; see witnessctl pair show, and repeat this later")
	case instance.MajorOf(j.next.Major()) != j.To:
		return fmt.Errorf("%s holds no database of PostgreSQL %d", j.DataDir, j.To)
	}
	return nil
}

// checkInService requires that the upgraded database runs here, as a primary or a streaming standby.
func (j *job) checkInService(ctx context.Context) error {
	successor, err := os.ReadFile(filepath.Join(j.savedDir(), successorFile))
	known := !errors.Is(err, fs.ErrNotExist)
	if known && err != nil {
		return err
	}
	rows, err := j.query(ctx, j.old.Cfg.Database, inServiceQuery)
	switch {
	case err != nil:
		return fmt.Errorf("the upgraded server must be running on this host: %w", err)
	case len(rows) == 0:
		return errors.New("this standby does not replicate; see witnessctl pair show, and repeat this when it does")
	case known && rows[0].Text(0) != strings.TrimSpace(string(successor)):
		return fmt.Errorf("%s holds another database than the upgraded one", j.DataDir)
	}
	return nil
}

// checkExpendable fails if the saved directory is in use, or may hold something that exists nowhere else.
func (j *job) checkExpendable(discardUnarchived bool) error {
	found, err := postmaster.ServerProcesses(j.savedDir())
	if err != nil || len(found.All()) > 0 {
		return cmp.Or(err, errors.New("a server is running in it; stop that first"))
	}
	if err := runAll(j.checkNotShared, j.checkNotPromoted); err != nil {
		return err
	}
	if mark := filepath.Join(j.savedDir(), detachedFile); filesys.Exists(mark) {
		return fmt.Errorf("it did not replicate when the upgrade began, so it may hold commits that the pair lacks; if "+
			"it has none that you need, remove the file %s and repeat this", mark)
	}
	if ready := glob(j.savedDir(), "pg_wal/archive_status/*.ready"); len(ready) > 0 && !discardUnarchived {
		return fmt.Errorf("it has unarchived WAL (see the .ready files in %s); copy that to the old version's archive "+
			"if its backups need it, then add --discard-unarchived", filepath.Dir(ready[0]))
	}
	return nil
}

// checkNotPromoted requires that a copy that can be started has last run as a standby. A converted primary has no
// pg_control.
func (j *job) checkNotPromoted() error {
	const stateOffset, shutDownInRecovery, inArchiveRecovery = 16, 2, 5
	control, err := os.ReadFile(filepath.Join(j.savedDir(), "global/pg_control"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(control) < stateOffset+4 {
		return cmp.Or(err, errors.New("its pg_control is damaged, so it may hold commits of its own"))
	}
	if state := binary.NativeEndian.Uint32(control[stateOffset:]); state != shutDownInRecovery &&
		state != inArchiveRecovery {
		return errors.New("it has last run as a primary, so it may hold commits that the pair lacks; move it elsewhere " +
			"and examine it")
	}
	return nil
}

// checkNotShared fails if removeCluster would reach a mounted file system, or files of the current data directory or
// of one beside it, such as a saved or restored copy.
func (j *job) checkNotShared() error {
	saved := j.savedDir()
	if _, err := os.Readlink(saved); err == nil {
		return errors.New("it is a symbolic link, which the upgrade did not create")
	}
	used, err := filesys.MountPoints()
	if err != nil {
		return err
	}
	neighbors, _ := filepath.Glob(filepath.Dir(instance.DirOfVersion(filesys.GlobEscape(j.DataDir), "*")) +
		"/*/PG_VERSION")
	for _, name := range neighbors {
		dir := filepath.Dir(name)
		if dir == saved {
			continue
		}
		if filesys.SameFile(dir+"/pg_wal", saved+"/pg_wal") {
			return fmt.Errorf("its pg_wal is also that of %s", dir)
		}
		version := instance.MajorOf((&instance.Instance{Cfg: instance.Config{DataDir: dir}}).Major())
		for _, path := range append(glob(dir, "*"), tablespaceDirs(dir, cmp.Or(version, j.From))...) {
			used = append(used, resolveLinks(path))
		}
	}
	for _, deleted := range append(tablespaceDirs(saved, j.From), saved) {
		for _, path := range used {
			if filesys.IsWithin(resolveLinks(deleted), path) {
				return fmt.Errorf("deleting %s would also delete %s, which is in use", deleted, path)
			}
		}
	}
	return nil
}

// resolveLinks returns the path unchanged if it leads nowhere.
func resolveLinks(path string) string {
	resolved, _ := filepath.EvalSymlinks(path)
	return cmp.Or(resolved, path)
}
