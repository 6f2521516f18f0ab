package filesys

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// swapNames swaps two names in a directory atomically and durably. If to does not exist, or the file system cannot
// swap, from is renamed to it.
func swapNames(dir *os.File, from, to string) error {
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
