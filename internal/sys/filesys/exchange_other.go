//go:build unix && !linux

package filesys

import (
	"os"

	"golang.org/x/sys/unix"
)

// swapNames renames from to to, durably. There is no portable way to swap two names, so the spare is used up.
func swapNames(dir *os.File, from, to string) error {
	fd := int(dir.Fd())
	if err := unix.Renameat(fd, from, fd, to); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return dir.Sync()
}
