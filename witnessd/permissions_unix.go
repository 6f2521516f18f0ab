//go:build unix

package witnessd

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// groupOtherBits are the permission bits of group and others.
const groupOtherBits fs.FileMode = 0o077

// checkDirectory checks the mode and owner of the data directory.
func checkDirectory(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("check the data directory: %w", err)
	}
	if mode := info.Mode().Perm(); mode&groupOtherBits != 0 {
		return fmt.Errorf("data directory %s is accessible to other users (mode %04o): chmod -R go= %s", dir, mode, dir)
	}
	return checkOwner(dir, dir, info)
}

// checkEntry checks one entry of the data directory. Symbolic links have no permissions of their own.
func checkEntry(dir, path string, info fs.FileInfo, closedLater bool) error {
	mode := info.Mode()
	if mode.Perm()&groupOtherBits != 0 && mode.Type() != fs.ModeSymlink && !closedLater {
		return fmt.Errorf("%s in the data directory is accessible to other users (mode %04o): chmod -R go= %s",
			path, mode.Perm(), dir)
	}
	return checkOwner(dir, path, info)
}

func checkOwner(dir, path string, info fs.FileInfo) error {
	owner, ok := info.Sys().(*syscall.Stat_t)
	if self := os.Geteuid(); ok && int(owner.Uid) != self {
		return fmt.Errorf("%s belongs to user %d, but witnessd runs as another user: chown -R %d %s, or start witnessd "+
			"as its owner", path, owner.Uid, self, dir)
	}
	return nil
}

// checkSecret refuses a secret file that other users can read or replace.
func checkSecret(what, path string) error {
	if err := filesys.CheckPrivateAndOwned(what, path); err != nil {
		return fmt.Errorf("%w; replace the secret if it may have been read", err)
	}
	return nil
}
