//go:build linux

package owner

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// logLimit is the size in bytes at which the log is rotated. It does not apply to a server's own log collector.
const logLimit = 16 << 20

// OpenLog opens the file for a server's standard error. Call it before starting the server.
func (u User) OpenLog(name string) (*os.File, error) {
	if info, err := os.Lstat(name); err == nil && info.Size() > logLimit {
		if err := os.Rename(name, name+".1"); err != nil {
			return nil, fmt.Errorf("rotate the server log: %w", err)
		}
	}
	const flags = os.O_APPEND | os.O_WRONLY | unix.O_NOFOLLOW
	f, err := os.OpenFile(name, flags, 0)
	if err == nil {
		return f, nil // Keep the owner and mode that the administrator chose.
	}
	// Not in one call with the above: Linux refuses O_CREATE for another user's file in a shared directory.
	if f, err = os.OpenFile(name, flags|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return nil, fmt.Errorf("open the server's log: %w", err)
	}
	if err := f.Chown(u.UID, u.GID); err != nil {
		return nil, errors.Join(fmt.Errorf("open the server's log: %w", err), f.Close())
	}
	return f, nil
}
