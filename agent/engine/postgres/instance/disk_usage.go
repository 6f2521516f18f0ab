//go:build linux

package instance

import (
	"os"
	"path/filepath"
	"syscall"
)

// DiskUsage returns the bytes that data directories and their tablespaces occupy.
func DiskUsage(dirs ...string) int64 {
	total := int64(0)
	for _, dir := range dirs {
		places := []string{dir}
		links, _ := OwnTablespaces(dir)
		for _, target := range links {
			places = append(places, target)
		}
		for _, place := range places {
			_ = filepath.WalkDir(place, func(_ string, entry os.DirEntry, err error) error {
				if err != nil {
					return nil //nolint:nilerr // What cannot be counted counts nothing.
				}
				if info, err := entry.Info(); err == nil {
					if stat, ok := info.Sys().(*syscall.Stat_t); ok {
						const block = 512
						total += stat.Blocks * block
					}
				}
				return nil
			})
		}
	}
	return total
}
