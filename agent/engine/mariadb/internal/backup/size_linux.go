package backup

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// MinSize returns the bytes that the tables in dir occupy on disk. Unlike EstimateSize, it omits logs, temporary files
// and holes, which a backup does not copy, so it never refuses a clone that would fit.
func MinSize(dir string) (size int64) {
	extensions := []string{".ibd", ".MAD", ".MAI", ".MYD", ".MYI"}
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		name := filepath.Base(path)
		isTable := strings.HasPrefix(name, "ibdata") || slices.Contains(extensions, filepath.Ext(name))
		var stat syscall.Stat_t
		if isTable && syscall.Lstat(path, &stat) == nil {
			size += min(stat.Size, stat.Blocks*512)
		}
		return nil
	})
	return size
}
