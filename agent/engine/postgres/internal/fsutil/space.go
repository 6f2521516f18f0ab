//go:build linux

package fsutil

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// DirSize is what a directory takes on its disk.
func DirSize(ctx context.Context, dir string) (uint64, error) {
	var sum uint64
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var s unix.Stat_t
		if err == nil && unix.Lstat(path, &s) == nil {
			sum += uint64(s.Blocks) * 512
		}
		return ctx.Err() // What has just been deleted is no matter.
	})
	return sum, err
}

// shortage is a disk without enough room.
type shortage struct {
	Dir        string
	Need, Free int64
}

// FindShortage is a disk that has not what is needed of it; nil if all have. Directories on one disk are added up.
// Where it is vague which disk takes how much, all disks together must do.
func FindShortage(needs map[string]int64, vague bool) (*shortage, error) {
	disks := map[uint64]*shortage{}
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
			disk = &shortage{Dir: dir, Free: free}
			disks[at.Dev] = disk
		}
		disk.Need += need
	}
	all := &shortage{}
	for _, disk := range disks {
		if disk.Need > disk.Free && !vague {
			return disk, nil
		}
		all.Need, all.Free, all.Dir = all.Need+disk.Need, all.Free+disk.Free, disk.Dir
	}
	if all.Need > all.Free {
		return all, nil
	}
	return nil, nil
}

// FreeSpace is what a user other than root may still write there.
func FreeSpace(dir string) (int64, error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, fmt.Errorf("check the free space in %s: %w", dir, err)
	}
	return int64(disk.Bavail) * disk.Frsize, nil
}
