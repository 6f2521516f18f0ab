//go:build linux

package dbuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// logLimit is the size in bytes at which the log is rotated. It does not apply to a server's own log collector.
const logLimit = 16 << 20

// OpenLog opens the file for a server's standard error, and keeps the attributes that the administrator chose. Call it
// before starting the server.
func (u User) OpenLog(name string) (*os.File, error) {
	f, err := u.openLog(name)
	if err != nil {
		return nil, fmt.Errorf("open the server's log: %w", err)
	}
	return f, nil
}

const logFlags = os.O_APPEND | os.O_WRONLY

func (u User) openLog(name string) (*os.File, error) {
	// Without O_CREATE, which Linux refuses for another user's file in a shared directory.
	f, err := os.OpenFile(name, logFlags|unix.O_NOFOLLOW, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return createLog(name, func(f *os.File) error { return f.Chown(u.UID, u.GID) })
	case errors.Is(err, unix.ELOOP): // A link leads only where the user itself may write.
		err = u.Do(func() (err error) {
			f, err = os.OpenFile(name, logFlags|os.O_CREATE, 0o600)
			return err
		})
		return f, err
	case err != nil:
		return nil, err
	}
	// The suffix is none of logrotate's. A log that cannot be renamed must not keep the server down.
	attributes, unread := filesys.ReadFileAttributes(f)
	info, err := f.Stat()
	if err == nil && unread == nil && info.Size() > logLimit && os.Rename(name, name+".old") == nil {
		_ = f.Close()
		return createLog(name, attributes.ApplyFile)
	}
	return f, nil
}

func createLog(name string, setAttributes func(*os.File) error) (*os.File, error) {
	f, err := os.OpenFile(name, logFlags|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := setAttributes(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
