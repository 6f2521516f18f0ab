package safefile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Read reads a file that may be replaced meanwhile.
func Read(path string) ([]byte, error) { return os.ReadFile(path) }

// rename puts a file in another's place, all or nothing.
func rename(from, to string) error { return os.Rename(from, to) }

// SyncDir returns when the names in a directory are on disk.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// tryLock is for a lock that the kernel drops with the process.
func tryLock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// exchange swaps two names in a directory atomically and durably. If to does not exist, or the file system cannot swap,
// from is renamed to it.
func exchange(dir *os.File, from, to string) error {
	fd := int(dir.Fd())
	err := unix.Renameat2(fd, from, fd, to, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) {
		err = unix.Renameat(fd, from, fd, to)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return dir.Sync()
}

// IsFull says whether an error means that there is no space, or no quota, left.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
