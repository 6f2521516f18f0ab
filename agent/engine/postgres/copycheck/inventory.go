//go:build linux

package copycheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Inventory lists the relation files of a stopped server. Replay silently creates or extends a file that the WAL refers
// to, with empty pages for the rest of the relation. Only a list from before the start reveals that.
type Inventory struct {
	// settledXID is above the transactions that had ended before the last checkpoint, and whose files must have existed.
	settledXID uint32
	redo       pgwal.LSN               // that checkpoint has written all changes before this
	files      map[string][]listedFile // sorted, by directory as in pg_relation_filepath
}

// listedFile is one segment of a relation's main fork.
type listedFile struct {
	number, segment uint32
	size            int64
}

func compareFiles(a, b listedFile) int {
	return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.segment, b.segment))
}

// parseFileName fails for other forks, and for files that are no relation's.
func parseFileName(name string) (f listedFile, ok bool) {
	first, second, _ := strings.Cut(name, ".")
	number, err := strconv.ParseUint(first, 10, 32)
	segment, errSegment := strconv.ParseUint(cmp.Or(second, "0"), 10, 32)
	return listedFile{number: uint32(number), segment: uint32(segment)}, err == nil && errSegment == nil
}

// TakeInventory lists the files of the stopped server whose pg_control is c.
func TakeInventory(ctx context.Context, in *instance.Instance, c pgwal.Control) *Inventory {
	inv := &Inventory{settledXID: c.SettledXID, redo: c.Redo, files: map[string][]listedFile{}}
	for _, dir := range databaseDirs(in) {
		if files, err := listFiles(ctx, in.Path(dir)); err == nil { // Nothing is claimed about another directory.
			inv.files[dir] = files
		}
	}
	return inv
}

func listFiles(ctx context.Context, dir string) (files []listedFile, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		f, ok := parseFileName(entry.Name())
		if !ok {
			continue
		}
		info, err := os.Stat(filepath.Join(dir, entry.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		f.size = info.Size()
		files = append(files, f)
	}
	slices.SortFunc(files, compareFiles)
	return files, err
}

// lacks reports whether a relation's file was missing from a directory that was listed.
func (inv *Inventory) lacks(path string) bool {
	files, isListed := inv.files[filepath.Dir(path)]
	f, ok := parseFileName(filepath.Base(path))
	_, found := slices.BinarySearchFunc(files, f, compareFiles)
	return isListed && ok && !found
}

// findEnd returns a relation's first segment that was not full, and its size, which is 0 if it was missing.
func (inv *Inventory) findEnd(path string, segmentSize int64) (segment uint32, size int64, isListed bool) {
	files, isListed := inv.files[filepath.Dir(path)]
	f, ok := parseFileName(filepath.Base(path))
	for ; ; f.segment++ {
		i, found := slices.BinarySearchFunc(files, f, compareFiles)
		if !found {
			return f.segment, 0, isListed && ok
		} else if files[i].size < segmentSize {
			return f.segment, files[i].size, ok
		}
	}
}

// databaseDirs returns the directories with relation files, relative to the data directory.
func databaseDirs(in *instance.Instance) []string {
	dirs := []string{"global"}
	for _, pattern := range []string{"/base/[0-9]*", "/pg_tblspc/*/PG_*/[0-9]*"} {
		found, _ := filepath.Glob(filesys.GlobEscape(in.Cfg.DataDir) + pattern) // The pattern is valid.
		for _, dir := range found {
			dirs = append(dirs, strings.TrimPrefix(dir, in.Path("")+"/"))
		}
	}
	return dirs
}

// stampDirs returns a text that changes whenever a relation file is created or removed.
func stampDirs(in *instance.Instance) string {
	var stamp strings.Builder
	for _, dir := range databaseDirs(in) {
		if info, err := os.Stat(in.Path(dir)); err == nil {
			fmt.Fprintln(&stamp, dir, info.ModTime().UnixNano())
		}
	}
	return stamp.String()
}
