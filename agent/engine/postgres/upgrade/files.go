//go:build linux

package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The functions in this file are durable when they return, and may be repeated.

// glob returns the matches of a valid pattern below a directory.
func glob(dir, pattern string) []string {
	found, _ := filepath.Glob(filesys.GlobEscape(dir) + "/" + pattern)
	return found
}

// move renames a file or directory, if it exists.
func move(from, to string) error {
	if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return cmp.Or(datadir.Rename(from, to), filesys.SyncDir(filepath.Dir(from)))
}

func removeAll(names ...string) error {
	for _, name := range names {
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := cmp.Or(os.RemoveAll(name), filesys.SyncDir(filepath.Dir(name))); err != nil {
			return err
		}
	}
	return nil
}

func makeDir(dir string, mode fs.FileMode) error {
	if filesys.Exists(dir) {
		return nil
	}
	return cmp.Or(os.Mkdir(dir, mode), filesys.SyncDir(filepath.Dir(dir)))
}

// writeFile is not atomic: its files are not in use yet, and are written again after a crash.
func writeFile(name string, text []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return cmp.Or(err, f.Sync(), f.Close(), filesys.SyncDir(filepath.Dir(name)))
}

// flushFile syncs a file that a tool has written, if it exists.
func flushFile(name string) error {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close(), filesys.SyncDir(filepath.Dir(name)))
}

// tablespaceDirs returns one version's subdirectories in the tablespaces, which both versions share.
func tablespaceDirs(dataDir string, version int) []string {
	return glob(dataDir, fmt.Sprintf("pg_tblspc/*/PG_%d_*", version))
}

// removeCluster deletes a data directory with its tablespaces and its WAL. A linked WAL directory may contain the other
// version's, so only WAL is deleted from it.
func removeCluster(dataDir string, version int) error {
	names := tablespaceDirs(dataDir, version)
	for _, name := range glob(dataDir, "pg_wal/*") {
		if pgwal.IsDirEntry(filepath.Base(name)) {
			names = append(names, name)
		}
	}
	if err := removeAll(names...); err != nil {
		return err
	}
	if wal, err := os.Readlink(filepath.Join(dataDir, "pg_wal")); err == nil {
		_ = unix.Rmdir(wal) // Only if empty, and not a mount point.
	}
	return removeAll(dataDir)
}

// chooseWALDir returns a new directory on the WAL disk, named like a clone's, or "" if pg_wal is not a link.
func (j *job) chooseWALDir() string {
	wal, err := os.Readlink(j.old.Path("pg_wal"))
	if err != nil {
		return ""
	}
	if wal = filepath.Clean(wal); deviceOf(wal) != deviceOf(filepath.Dir(wal)) {
		wal = filepath.Join(wal, "pg_wal")
	}
	name, _, _ := strings.Cut(filepath.Base(wal), ".witness-")
	return filepath.Join(filepath.Dir(wal), name+".witness-"+datadir.Timestamp())
}
