// Package filesys provides atomic file replacement, directory syncs, file locks and permission checks, on Unix
// and Windows. It also inspects paths, free space and mount points.
//
// # Attributes
//
// The package carries owner, group, mode, ACLs, SELinux label and other extended attributes over to a file or
// directory that replaces another. It does not carry timestamps, chattr flags, or anything that gives a program
// privileges. It works on Linux only.
package filesys

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Replace replaces a file atomically. If durable is set, it syncs the file and its directory.
func Replace(path string, content []byte, durable bool) error {
	return ReplaceIf(func() error { return nil }, path, content, durable)
}

// ReplaceIf is Replace for a file with other writers. It calls may after the sync, just before the rename; an
// error leaves the file unchanged.
func ReplaceIf(may func() error, path string, content []byte, durable bool) error {
	temp := path + ".new"
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil && durable {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		if err := may(); err != nil {
			return errors.Join(err, Remove(temp))
		}
		err = rename(temp, path)
	}
	if err == nil && durable {
		err = SyncDir(filepath.Dir(path))
	}
	return err
}

// MayExist is also true if the file is inaccessible, so that the attempt to use it reports why.
func MayExist(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// Remove removes a file. A missing file is not an error.
func Remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// MkdirAll creates a directory and its parents with mode 0700, and syncs the new entries. Otherwise a power cut could
// take the directory away, with all the files that were synced in it.
func MkdirAll(dir string) error {
	var parents []string
	for at := filepath.Clean(dir); at != filepath.Dir(at); at = filepath.Dir(at) {
		if _, err := os.Lstat(at); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		parents = append(parents, filepath.Dir(at))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, parent := range parents {
		// A parent that is writable but not readable cannot be opened for a sync.
		if err := SyncDir(parent); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}
