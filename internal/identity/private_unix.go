//go:build unix

package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// CheckKeyMode returns an error if other users can access a key, which would let them impersonate its owner.
func CheckKeyMode(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("check key: %w", err)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return fmt.Errorf("key %s may be read by others (mode %04o): chmod 600 it; if it was readable for long, replace it",
			path, mode)
	}
	return nil
}

// CheckNotWritable returns an error naming the files, or their directories, that other users can write. Write
// access to the CA file allows any impersonation. Callers should warn but still start, because a restart must not
// stop a primary.
func CheckNotWritable(files ...string) error {
	var all []string
	for _, path := range files {
		if path != "" {
			all = append(all, path, filepath.Dir(path))
		}
	}
	slices.Sort(all)
	var open []error
	for _, path := range slices.Compact(all) {
		info, err := os.Stat(path)
		if err != nil {
			continue // reported when the file is read
		}
		owner, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			continue
		}
		others := fs.FileMode(0o022)
		if owner.Gid == owner.Uid {
			others = 0o002 // the group is the owner's own
		}
		// In a sticky directory, as used for container secrets, users cannot replace each other's files.
		sticky := info.IsDir() && info.Mode()&fs.ModeSticky != 0
		if mode := info.Mode().Perm(); mode&others != 0 && !sticky {
			open = append(open, fmt.Errorf("others may write %s (mode %04o): chmod go-w %s", path, mode, path))
		}
		if me := os.Geteuid(); owner.Uid != 0 && int(owner.Uid) != me {
			open = append(open, fmt.Errorf("user %d owns %s, and may write it: chown %d %s", owner.Uid, path, me, path))
		}
	}
	return errors.Join(open...)
}
