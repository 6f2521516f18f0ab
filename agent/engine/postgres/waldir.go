//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// If pg_wal is a link to another disk, a clone's WAL goes into a new directory on that disk, so that the replaced data
// directory keeps its own WAL. The names use the same suffixes as tablespaces.

// walLink returns the target of a data directory's pg_wal, or "" if it is not a symbolic link.
func walLink(dataDir string) string { return instance.LinkTarget(filepath.Join(dataDir, "pg_wal")) }

// formerWALDir returns where this host has kept its WAL, or "" if that was inside the data directory.
func (f *follower) formerWALDir() string {
	former := f.formerDir()
	wal, known := f.own.FromSetup()
	if _, err := os.Lstat(filepath.Join(former, "pg_wal")); err == nil {
		wal = walLink(former)
	} else if last := f.inst.ReadPlace().WAL; !known && filesys.Exists(filepath.Dir(last)) {
		wal = last
	}
	if wal == "" || filesys.IsWithin(former, wal) || filesys.IsWithin(f.cfg.DataDir, wal) {
		return ""
	}
	return wal
}

// createWALDir creates a directory for a clone's WAL beside the current one, or inside it if that is a mount point. It
// returns "" if pg_wal is not a link.
func (f *follower) createWALDir() (string, error) {
	own := f.formerWALDir()
	if own == "" {
		return "", nil
	}
	base := ownSuffixes().ReplaceAllString(own, "")
	if mount, err := datadir.IsMountPoint(own); err != nil {
		return "", fmt.Errorf("find this host's WAL disk: %w", err)
	} else if mount {
		base = filepath.Join(own, "pg_wal")
	}
	dir := base + copiedSuffix + datadir.Timestamp()
	for filesys.Exists(dir) {
		dir += "x"
	}
	err := hostfiles.MakeDir(dir, own, f.user)
	if errors.Is(err, fs.ErrPermission) { // An agent that is not root may be unable to write beside it.
		dir = filepath.Join(own, filepath.Base(dir))
		err = hostfiles.MakeDir(dir, own, f.user)
	}
	if err != nil {
		return "", fmt.Errorf("create the clone's WAL directory on this host's WAL disk: %w", err)
	}
	return dir, nil
}

// removeWAL deletes the linked WAL of a data directory, unless the current one uses it. The target may also contain
// another directory's WAL.
func (e *Engine) removeWAL(dataDir string) error {
	dir := walLink(dataDir)
	if dir == "" || dir == walLink(e.cfg.DataDir) {
		return nil
	}
	if ownSuffixes().MatchString(dir) {
		return os.RemoveAll(dir)
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		if name := entry.Name(); pgwal.IsDirEntry(name) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	return err
}
