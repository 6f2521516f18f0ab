//go:build unix

package filesys

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// PermissionRemedy is the remedy for files that other users can read.
const PermissionRemedy = "the next start of the agent closes it"

// MakeDir creates a directory for keys.
func MakeDir(dir string) error { return MkdirAll(dir) }

// forOthers masks the group and world permissions.
const forOthers fs.FileMode = 0o077

// RestrictDir returns which of dir and its files other users can access, and removes that access if fix is set.
// Databases, sockets and hooks live elsewhere, so only the agent needs them. Subdirectories are skipped: they are
// not the agent's, and dir protects them.
func RestrictDir(key, dir string, fix bool) (open []string, err error) {
	dir, err = filepath.EvalSymlinks(dir) // it may be a link to another disk
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", key, err)
	}
	// Restrict the directory first, so that its files cannot be swapped afterwards.
	wide, err := restrictMode(key, dir, fix)
	if err != nil {
		return nil, err
	}
	open = append(open, wide...)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return open, fmt.Errorf("list %s: %w", key, err)
	}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		wide, bad := restrictMode("file in "+key, filepath.Join(dir, e.Name()), fix)
		open = append(open, wide...)
		err = errors.Join(err, bad)
	}
	return open, err
}

// restrictMode removes group and world permissions from a file that the agent owns. It fails for another owner.
func restrictMode(what, path string, fix bool) (open []string, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // removed meanwhile
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", what, err)
	}
	if err := checkOwner(path, info); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	mode := info.Mode().Perm()
	if mode&forOthers == 0 {
		return nil, nil
	}
	if fix {
		if err := os.Chmod(path, mode&^forOthers); err != nil {
			return nil, fmt.Errorf("%s %s is accessible to other users (mode %04o): %w", what, path, mode, err)
		}
	}
	return []string{fmt.Sprintf("%s %s (mode %04o)", what, path, mode)}, nil
}

// CheckPrivateAndOwned fails if other users can access a file, or if another user except root owns it and could
// replace it.
func CheckPrivateAndOwned(what, path string) error {
	info, err := statPrivate(what, path)
	if info == nil || err != nil {
		return err
	}
	if err := checkOwner(path, info); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// CheckPrivate fails if other users can access a file. It does not check the owner, because the file belongs to a
// database.
func CheckPrivate(what, path string) error {
	_, err := statPrivate(what, path)
	return err
}

// statPrivate fails if other users can access a file. It returns nil for a missing file, which its reader will
// report.
func statPrivate(what, path string) (fs.FileInfo, error) {
	if path == "" {
		return nil, nil // no file
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // not created yet, or removed
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", what, err)
	}
	if mode := info.Mode().Perm(); mode&forOthers != 0 {
		return nil, fmt.Errorf("%s: %s is accessible to other users (mode %04o): chmod 0600 %s", what, path, mode, path)
	}
	return info, nil
}

func checkOwner(path string, info fs.FileInfo) error {
	owner, ok := info.Sys().(*syscall.Stat_t)
	if self := os.Geteuid(); ok && owner.Uid != 0 && int(owner.Uid) != self {
		return fmt.Errorf("%s belongs to user %d, but this program runs as another user: chown %d %s",
			path, owner.Uid, self, path)
	}
	return nil
}
