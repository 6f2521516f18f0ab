package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

const unmountLazily = unix.MNT_DETACH

func enterNetns(fd int) error     { return unix.Setns(fd, unix.CLONE_NEWNET) }
func syncFileSystem(fd int) error { return unix.Syncfs(fd) }
func mountTmpfs(dir string) error { return unix.Mount("run", dir, "tmpfs", 0, "mode=700") }

func (s *namespace) flushFilter() error {
	filter, err := nftables.New(nftables.WithNetNSFd(int(s.file.Load().Fd())))
	if err != nil {
		return err
	}
	filter.FlushRuleset()
	return filter.Flush()
}

// identifyFile includes the time of creation, because an inode number may be reused.
func identifyFile(path string) (string, error) {
	var stat unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &stat)
	return fmt.Sprint(stat.Ino, stat.Btime), err
}

// executableOf returns the program that a process runs, or "" if it has exited.
func executableOf(pid int) string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return path
}

func processesBelow(dir string) []int {
	return findProcesses(func(pid string) bool {
		cwd, _ := os.Readlink(filepath.Join("/proc", pid, "cwd"))
		cmdline, _ := os.ReadFile(filepath.Join("/proc", pid, "cmdline"))
		return strings.HasPrefix(cwd+"/", dir+"/") || strings.Contains(string(cmdline), dir+"/")
	})
}

// consumeSpace allocates until no block is free.
func (f *filler) consumeSpace() error {
	var room unix.Statfs_t
	if err := unix.Fstatfs(int(f.file.Fd()), &room); err != nil {
		return err
	}
	for size := int64(room.Bavail) * room.Bsize; size >= room.Bsize; {
		info, err := f.file.Stat()
		if err != nil {
			return err
		}
		err = unix.Fallocate(int(f.file.Fd()), 0, info.Size(), size)
		switch {
		case errors.Is(err, unix.ENOSPC):
			size /= 2
		case err != nil && !errors.Is(err, unix.EINTR):
			return err
		}
	}
	// The remainder is reserved for metadata and can only be consumed by writing.
	block := make([]byte, 4096)
	for {
		if _, err := f.file.Write(block); errors.Is(err, unix.ENOSPC) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
