//go:build linux

package dbuser

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Inaccessible is a file or directory that a user cannot both read and write.
type Inaccessible struct {
	Path     string
	Readable bool // only writing is denied
}

// maxInaccessible limits the unreadable paths in a result, and separately the readable ones.
const maxInaccessible = 20

// FindInaccessible returns the files and directories in dir that this user cannot read or write. It follows no link
// below dir. skip, if not nil, excludes a path relative to dir and all below it.
func (u User) FindInaccessible(ctx context.Context, dir string, skip func(rel string) bool) ([]Inaccessible, error) {
	var found []Inaccessible
	counts := map[bool]int{}
	visit := func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && entry != nil {
			return nil // The server has just deleted it.
		}
		if err != nil || (!entry.IsDir() && !entry.Type().IsRegular()) {
			return err
		}
		read := uint32(unix.R_OK)
		prune := error(nil)
		if entry.IsDir() {
			read = unix.R_OK | unix.X_OK
			prune = fs.SkipDir
		}
		if rel, _ := filepath.Rel(dir, path); skip != nil && skip(rel) {
			return prune
		}
		if err := access(path, read|unix.W_OK); err == nil || errors.Is(err, fs.ErrNotExist) {
			return ctx.Err()
		}
		readable := access(path, read) == nil
		counts[readable]++
		if counts[readable] <= maxInaccessible {
			found = append(found, Inaccessible{Path: filepath.Clean(path), Readable: readable})
		}
		if !readable {
			return prune
		}
		return ctx.Err()
	}
	err := u.Do(func() error { return filepath.WalkDir(dir+"/", visit) }) // The slash follows a link.
	return found, err
}

// access checks a permission of the calling thread's effective user.
func access(name string, mode uint32) error {
	// Not Faccessat, which replaces the kernel's EPERM for an immutable file with a guess from the file's mode.
	err := unix.Faccessat2(unix.AT_FDCWD, name, mode, unix.AT_EACCESS)
	if errors.Is(err, unix.ENOSYS) ||
		(errors.Is(err, unix.EPERM) && errors.Is(unix.Faccessat2(unix.AT_FDCWD, "/", unix.F_OK, 0), unix.EPERM)) {
		return unix.Faccessat(unix.AT_FDCWD, name, mode, unix.AT_EACCESS) // Before Linux 5.8, or under seccomp.
	}
	return err
}
