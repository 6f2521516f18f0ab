//go:build linux

package instance

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// CheckReadable fails unless the server can open the file that a setting names.
func (in *Instance) CheckReadable(name string) error {
	if !filepath.IsAbs(name) {
		name = in.Path(name)
	}
	return in.User.Do(func() error {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		return f.Close()
	})
}

// CheckKey fails unless the server can open its TLS key, and would accept the file's owner and mode.
func (in *Instance) CheckKey(name string) error {
	if !filepath.IsAbs(name) {
		name = in.Path(name)
	}
	var stat unix.Stat_t
	if unix.Stat(name, &stat) == nil {
		private := (int(stat.Uid) == in.User.UID && stat.Mode&0o077 == 0) || (stat.Uid == 0 && stat.Mode&0o037 == 0)
		if !private {
			return fmt.Errorf("%s has mode %04o and owner %d, but PostgreSQL needs 0600 and owner %s, or 0640 and root",
				name, stat.Mode&0o777, stat.Uid, in.User.Name)
		}
	}
	return in.CheckReadable(name)
}

// ReadConfigFile reads a file whose text may be written back. It follows a link only as the server's user, who could
// otherwise exchange the link for a file in between, and receive a copy of any of root's files.
func (in *Instance) ReadConfigFile(name string) ([]byte, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if errors.Is(err, unix.ELOOP) {
		err = in.User.Do(func() (err error) {
			f, err = os.Open(name)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}
