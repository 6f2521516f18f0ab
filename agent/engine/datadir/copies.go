//go:build linux

package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Place is a data directory and its owner. Its methods manage the files next to that directory.
type Place struct {
	Dir  string // the data directory
	User dbuser.User
}

// divergedInfix is part of the name of a replaced data directory.
const divergedInfix = agentfile.Saved

// BeforeSetupInfix names a data directory that setup has moved. It differs from divergedInfix, which suggests lost
// transactions.
const BeforeSetupInfix = agentfile.BeforeSetup

// Resolve follows symlinks, because server processes are identified by the real path of their data directory. The
// directory itself may be missing.
func Resolve(dir string) (string, error) {
	target, err := filepath.EvalSymlinks(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return target, err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(dir))
	if err != nil {
		return "", fmt.Errorf("its parent must exist: %w", err)
	}
	dir = filepath.Join(parent, filepath.Base(dir))
	// A crash during a clone's swap leaves a link without its target. Any other such link may lead to an unmounted disk.
	if target, err = os.Readlink(dir); err == nil {
		if !filepath.IsAbs(target) {
			target = filepath.Join(parent, target)
		}
		if target = filepath.Clean(target); filesys.Exists(target + ClonedSuffix) {
			return Resolve(target)
		}
	}
	return dir, nil
}

// Timestamp returns a sortable timestamp for file names.
func Timestamp() string { return clock.Now().UTC().Format("20060102T150405.000Z") }

// AsideName returns an unused name for a replaced data directory, even if two have the same timestamp.
func (p Place) AsideName() string {
	name := p.Dir + divergedInfix + Timestamp()
	for {
		if _, err := os.Lstat(name); err != nil {
			return name
		}
		name += "x"
	}
}

// Kept returns the data directories that earlier rejoins saved, oldest first.
func (p Place) Kept() ([]string, error) {
	found, err := filepath.Glob(filesys.GlobEscape(p.Dir+divergedInfix) + "*")
	if err != nil {
		return nil, fmt.Errorf("list replaced data directories: %w", err)
	}
	slices.Sort(found)
	return found, nil
}

// Rename moves a directory durably. Unlike os.Rename, it can replace an empty directory.
func Rename(from, to string) error {
	err := unix.Rename(from, to)
	if errors.Is(err, unix.EXDEV) {
		return fmt.Errorf("move %s: its file system cannot rename it to %s, as in a container's image; keep the data in "+
			"a subdirectory of a volume: %w", from, to, err)
	}
	if errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("move %s: it is a mount point; set data_dir to a directory below it: %w", from, err)
	}
	if err != nil {
		return fmt.Errorf("move %s to %s: %w", from, to, err)
	}
	return filesys.SyncDir(filepath.Dir(to))
}

// RemoveFiles durably removes those of the named files that a directory has.
func RemoveFiles(dir string, names ...string) error {
	for _, name := range names {
		if path := filepath.Join(dir, name); filesys.Exists(path) {
			if err := errors.Join(os.Remove(path), filesys.SyncDir(dir)); err != nil {
				return err
			}
		}
	}
	return nil
}

// IsMountPoint reports whether a directory is a mount point, which a rename cannot replace.
func IsMountPoint(name string) (bool, error) {
	var own, above unix.Stat_t
	if err := unix.Stat(name, &own); errors.Is(err, unix.ENOENT) {
		return false, nil
	} else if err != nil {
		return false, &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	if err := unix.Stat(filepath.Dir(name), &above); err != nil {
		return false, &fs.PathError{Op: "stat", Path: filepath.Dir(name), Err: err}
	}
	return own.Dev != above.Dev, nil
}

// WriteBeside replaces a JSON file next to the data directory. The database user may own the parent directory, so
// a symlink there must not redirect a root agent's write.
func (p Place) WriteBeside(suffix string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	files, err := dbuser.Open(filepath.Dir(p.Dir), p.User)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Write(filepath.Base(p.Dir)+suffix, append(text, '\n'), 0o600, true)
}

// AppendBeside adds a line to a file beside the data directory.
func (p Place) AppendBeside(suffix, line string) error {
	f, err := os.OpenFile(p.Dir+suffix, os.O_CREATE|os.O_APPEND|os.O_WRONLY|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Chown(p.User.UID, p.User.GID), f.Sync(), f.Close())
}
