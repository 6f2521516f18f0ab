package container

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// maxLogSize is the size at which the server's log is rotated, in bytes.
const maxLogSize = 16 << 20

// rotateLog moves the end of a log that has reached limit to the suffix .old, which the agent also uses when it
// starts a server, and empties the log. The server appends, so it need not reopen the file. The database's user can
// write to the directory, so no link is followed.
func rotateLog(path string, limit int64) error {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("rotate the server's log: %w", err)
	}
	defer f.Close()
	var info unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &info); err != nil {
		return fmt.Errorf("rotate the server's log: %w", err)
	}
	if info.Size < limit || info.Nlink != 1 { // A hard link may lead to any file.
		return nil
	}
	_ = os.Remove(path + ".old") // If it stays, OpenFile fails.
	old, err := os.OpenFile(path+".old", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_, err = io.Copy(old, io.NewSectionReader(f, info.Size-limit, 2*limit))
		err = errors.Join(err, old.Close())
	}
	if err = errors.Join(err, f.Truncate(0)); err != nil { // A full disk needs the space more than the copy.
		return fmt.Errorf("rotate the server's log: %w", err)
	}
	return nil
}
