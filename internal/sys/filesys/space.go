//go:build linux

package filesys

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// DirSize returns a directory's disk usage in bytes.
func DirSize(ctx context.Context, dir string) (uint64, error) {
	var sum uint64
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var s unix.Stat_t
		if err == nil && unix.Lstat(path, &s) == nil {
			sum += uint64(s.Blocks) * 512
		}
		return ctx.Err() // Ignore files that were just deleted.
	})
	return sum, err
}

// Shortage is a disk without enough room.
type Shortage struct {
	Dir        string
	Need, Free int64
}

// FindShortage returns a disk with too little free space, or nil. Directories on one disk are summed. With vague, only
// the total of all disks is checked.
func FindShortage(needs map[string]int64, vague bool) (*Shortage, error) {
	disks := map[uint64]*Shortage{}
	for dir, need := range needs {
		var at unix.Stat_t
		if err := unix.Stat(dir, &at); err != nil {
			return nil, fmt.Errorf("check the free space in %s: %w", dir, err)
		}
		free, err := FreeSpace(dir)
		if err != nil {
			return nil, err
		}
		disk := disks[at.Dev]
		if disk == nil {
			disk = &Shortage{Dir: dir, Free: free}
			disks[at.Dev] = disk
		}
		disk.Need += need
	}
	all := &Shortage{}
	for _, disk := range disks {
		if disk.Need > disk.Free && !vague {
			return disk, nil
		}
		all.Need = all.Need + disk.Need
		all.Free = all.Free + disk.Free
		all.Dir = disk.Dir
	}
	if all.Need > all.Free {
		return all, nil
	}
	return nil, nil
}

// FreeSpace returns the bytes available to an unprivileged user.
func FreeSpace(dir string) (int64, error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, fmt.Errorf("check the free space in %s: %w", dir, err)
	}
	return int64(disk.Bavail) * disk.Frsize, nil
}
