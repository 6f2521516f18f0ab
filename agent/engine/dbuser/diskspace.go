//go:build linux

package dbuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// minFreeInodes covers the few files that a role change creates.
const minFreeInodes = 16

// CheckFreeSpace returns an error unless the file system of dir has room for a few new files of this total size in
// bytes. What is reserved for root does not count.
func CheckFreeSpace(dir string, size uint64) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return fmt.Errorf("get the free space of %s: %w", dir, err)
	}
	// File systems without a limit report a total of 0.
	if free := stat.Bavail * uint64(stat.Bsize); stat.Blocks > 0 && free < size {
		return fmt.Errorf("the disk of %s is full: %d kB are free, %d kB are needed", dir, free>>10, (size+1023)>>10)
	}
	if stat.Files > 0 && stat.Ffree < minFreeInodes {
		return fmt.Errorf("the disk of %s is full: %d inodes are free", dir, stat.Ffree)
	}
	return nil
}

// CheckWritable returns an error for the first path that this user cannot read and write, or enter if it is a
// directory. The kernel decides, so read-only mounts, immutable files and ACLs count.
func (u User) CheckWritable(paths ...string) error { return u.checkWritable(paths, false) }

// CheckWritableIfExists is [User.CheckWritable] for paths that may be missing.
func (u User) CheckWritableIfExists(paths ...string) error { return u.checkWritable(paths, true) }

func (u User) checkWritable(paths []string, optional bool) error {
	return u.Do(func() error {
		for _, name := range paths {
			if err := checkAccess(name); err != nil && (!optional || !errors.Is(err, fs.ErrNotExist)) {
				return fmt.Errorf("user %s %w", u.Name, err)
			}
		}
		return nil
	})
}

// ProbeFileSystem creates a file in dir, because a file system that has failed still passes CheckWritable. It prefers
// an unnamed file, which no backup sees and no crash leaves behind. It blocks while the file system is frozen.
func (u User) ProbeFileSystem(dir string) error {
	return u.Do(func() error {
		f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
		switch {
		case errors.Is(err, errors.ErrUnsupported), errors.Is(err, unix.EISDIR), errors.Is(err, unix.EINVAL):
			return probeWithNamedFile(filepath.Join(dir, fmt.Sprint(".witness-probe-", u.UID))) // as on NFS
		case err != nil:
			return err
		}
		return f.Close()
	})
}

// probeWithNamedFile creates and removes a file. The name is fixed, so that crashes leave at most one behind. Another
// instance may use the same directory and name at the same time.
func probeWithNamedFile(name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = f.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func checkAccess(name string) error {
	var stat unix.Stat_t
	err := unix.Stat(name, &stat)
	if err == nil {
		mode := uint32(unix.R_OK | unix.W_OK)
		if stat.Mode&unix.S_IFMT == unix.S_IFDIR {
			mode |= unix.X_OK
		}
		err = access(name, mode)
	}
	if err != nil {
		return fmt.Errorf("cannot read and write %s: %w", name, err)
	}
	return nil
}

// spareLocks has a mutex for each file with a spare: a spare that is being filled must not become the file.
var spareLocks sync.Map //nolint:gochecknoglobals // Every caller opens its own Files for the same directory.

func (s *Files) lockSpare(name string) (unlock func()) {
	lock, _ := spareLocks.LoadOrStore(filepath.Join(s.Root.Name(), name), new(sync.Mutex))
	mu, _ := lock.(*sync.Mutex)
	mu.Lock()
	return mu.Unlock
}

// Reserve allocates size bytes with which [Files.Write] can replace name on a full disk.
func (s *Files) Reserve(name string, size int) error {
	defer s.lockSpare(name)()
	if info, err := s.Root.Lstat(name + filesys.SpareSuffix); err == nil && info.Size() >= int64(size) {
		return nil
	}
	// As the owner, because the server must be able to read the spare, also for a backup.
	if err := s.User.Do(func() error { return filesys.Reserve(s.Root, name, size) }); err != nil {
		return fmt.Errorf("reserve space for %s: %w", name, err)
	}
	return nil
}

// CheckWrite returns an error if [Files.Write] could not replace name with size bytes. It changes nothing.
func (s *Files) CheckWrite(name string, size int) error {
	dir := filepath.Join(s.Root.Name(), path.Dir(name))
	if err := checkAccess(dir); err != nil {
		return fmt.Errorf("the agent %w", err)
	}
	err := CheckFreeSpace(dir, uint64(size))
	if err == nil || copiesOnWrite(dir) {
		return err
	}
	if info, bad := s.Root.Lstat(name + filesys.SpareSuffix); bad == nil && allocatedBytes(info) >= int64(size) {
		return nil
	}
	return err
}

func allocatedBytes(info fs.FileInfo) int64 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return stat.Blocks * 512
	}
	return 0
}

// copiesOnWrite reports whether overwriting a file in dir needs free space, which makes a spare useless.
func copiesOnWrite(dir string) bool {
	const zfsMagic = 0x2fc12fc1
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil {
		return true
	}
	kind := uint32(stat.Type)
	return kind == unix.BTRFS_SUPER_MAGIC || kind == unix.BCACHEFS_SUPER_MAGIC || kind == zfsMagic
}
