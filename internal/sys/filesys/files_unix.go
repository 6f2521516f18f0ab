//go:build unix

package filesys

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Read reads a file that may be replaced concurrently.
func Read(path string) ([]byte, error) { return os.ReadFile(path) }

// rename replaces a file atomically.
func rename(from, to string) error { return os.Rename(from, to) }

// SyncDir flushes a directory's entries to disk.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// tryLock takes a lock that the kernel releases when the process exits.
func tryLock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// IsFull reports whether an error means that there is no space, or no quota, left.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
