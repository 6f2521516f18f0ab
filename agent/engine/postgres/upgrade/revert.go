//go:build linux

package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// revert restores the old version from any point before the commit, or within an earlier revert. It keeps the check's
// result for another attempt. It writes no new file, so it works on a full disk.
func (j *job) revert(ctx context.Context) error {
	if err := j.stopTools(ctx); err != nil {
		return err
	}
	return j.old.User.Do(func() error {
		return runAll(j.uninstallData, j.removeNewCluster, j.restoreConfig, j.restoreData, j.restoreCertificates,
			func() error { return removeAll(j.DataDir+hostfiles.OwnFilesSuffix, j.DataDir+"."+extensionsFile) },
			func() error { return removeAll(j.DataDir + j.Suffix()) })
	})
}

// uninstallData undoes the last step of an interrupted commit.
func (j *job) uninstallData() error {
	if !filesys.Exists(j.savedDir()) || instance.MajorOf(j.next.Major()) != j.To {
		return nil
	}
	if filesys.Exists(j.next.Path("postmaster.opts")) {
		return fmt.Errorf("PostgreSQL %d was started manually in %s, which shares its files with the old version; use the "+
			"mirror's copy instead", j.To, j.DataDir)
	}
	return move(j.DataDir, j.stagingDir())
}

// removeNewCluster deletes the new cluster's own files and its links to the old cluster's.
func (j *job) removeNewCluster() error {
	// A partly deleted cluster must never pass for a usable one.
	if err := removeAll(j.workPath(readyFile), filepath.Join(j.stagingDir(), "global/pg_control")); err != nil {
		return err
	}
	for _, dir := range tablespaceDirs(j.savedDir(), j.To) {
		_ = os.Remove(dir) // Only if empty: CREATE TABLESPACE makes the directory before the link.
	}
	return removeCluster(j.stagingDir(), j.To)
}

func (j *job) restoreConfig() error {
	if !j.movesConfig() {
		return nil
	}
	if err := move(j.old.AdminFile()+instance.BeforeUpgradeSuffix, j.old.AdminFile()); err != nil {
		return err
	}
	return removeAll(configDir(j.next))
}

// restoreData moves the old cluster back. pg_upgrade renames pg_control before it links the first file.
func (j *job) restoreData() error {
	saved := j.savedDir() + "/"
	return runAll(
		func() error { return move(saved+disabledSignal, saved+pgconf.StandbySignal) },
		func() error { return move(saved+"global/pg_control.old", saved+"global/pg_control") },
		func() error { return removeAll(saved + "postmaster.opts") }, // pg_ctl restart would repeat pg_upgrade's options.
		func() error { return move(j.savedDir(), j.old.Cfg.DataDir) },
	)
}

// removeWorkDir deletes everything that the check creates.
func (j *job) removeWorkDir(ctx context.Context) error {
	if err := j.stopTools(ctx); err != nil {
		return err
	}
	return j.old.User.Do(func() error {
		if err := removeCluster(j.stagingDir(), j.To); err != nil {
			return err
		}
		err := removeAll(j.workDir(), j.socketDir())
		for _, dir := range j.parentDirs() {
			_ = unix.Rmdir(dir) // Only if empty.
		}
		return err
	})
}
