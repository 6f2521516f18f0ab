//go:build unix

package safefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// HowClosed mends what others may read.
const HowClosed = "the agent fixes the permissions at its next start"

// MakeDir makes a directory for keys.
func MakeDir(dir string) error { return os.MkdirAll(dir, 0o700) }

// forOthers are the permissions that nobody but the owner may have.
const forOthers fs.FileMode = 0o077

// CloseDir looks at one of the agent's directories and at the files in it, finds what is open to others, and closes it
// if it is told to. Nobody else needs any of them: databases,
// their sockets and hooks live elsewhere. Directories below are not the agent's; what lies in them is as closed as this
// one.
func CloseDir(key, dir string, mend bool) (open []string, err error) {
	dir, err = filepath.EvalSymlinks(dir) // it may be a link to another disk
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", key, err)
	}
	// The directory first: from then on nobody puts anything else in a file's place.
	wide, err := closeOwn(key, dir, mend)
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
		wide, bad := closeOwn("file in "+key, filepath.Join(dir, e.Name()), mend)
		open, err = append(open, wide...), errors.Join(err, bad)
	}
	return open, err
}

// closeOwn takes others' permissions off what is the agent's own, and refuses what is not.
func closeOwn(what, path string, mend bool) (open []string, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // no longer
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
	if mend {
		if err := os.Chmod(path, mode&^forOthers); err != nil {
			return nil, fmt.Errorf("%s %s is open to others (mode %04o): %w", what, path, mode, err)
		}
	}
	return []string{fmt.Sprintf("%s %s (mode %04o)", what, path, mode)}, nil
}

// CheckOwn refuses a file that is open to others, or that another user than root owns and could replace.
func CheckOwn(what, path string) error {
	info, err := look(what, path)
	if info == nil || err != nil {
		return err
	}
	if err := checkOwner(path, info); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// CheckClosed refuses a file that is open to others. It is a database's, and so is its owner.
func CheckClosed(what, path string) error {
	_, err := look(what, path)
	return err
}

// look refuses what is open to others. Whether a file is there, and makes sense, is for its reader to say: nil.
func look(what, path string) (fs.FileInfo, error) {
	if path == "" {
		return nil, nil // there is none
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // none yet, or no longer
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", what, err)
	}
	if mode := info.Mode().Perm(); mode&forOthers != 0 {
		return nil, fmt.Errorf("%s: %s is open to others (mode %04o): chmod 0600 %s", what, path, mode, path)
	}
	return info, nil
}

func checkOwner(path string, info fs.FileInfo) error {
	owner, ok := info.Sys().(*syscall.Stat_t)
	if self := os.Geteuid(); ok && owner.Uid != 0 && int(owner.Uid) != self {
		return fmt.Errorf("%s belongs to user %d and not to the one that the agent runs as: chown %d %s",
			path, owner.Uid, self, path)
	}
	return nil
}
