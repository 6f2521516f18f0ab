//go:build linux

package copycheck

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
)

// Inventory lists the relation files of a stopped server. Replay silently creates a missing file that the WAL refers
// to, with empty pages for the rest of the relation. Only a list from before the start reveals that.
type Inventory struct {
	// settledXID is above the transactions that had ended before the last checkpoint, and whose files must have existed.
	settledXID uint32
	files      map[string][]uint64 // sorted file numbers, by directory as in pg_relation_filepath
}

// TakeInventory lists the files of the stopped server whose pg_control is c.
func TakeInventory(in *instance.Instance, c pgwal.Control) *Inventory {
	inv := &Inventory{settledXID: c.SettledXID, files: map[string][]uint64{}}
	for _, dir := range databaseDirs(in) {
		entries, err := os.ReadDir(in.Path(dir))
		if err != nil {
			continue // Nothing is claimed about a directory that is not listed.
		}
		var numbers []uint64
		for _, entry := range entries {
			if n, err := strconv.ParseUint(entry.Name(), 10, 64); err == nil {
				numbers = append(numbers, n)
			}
		}
		slices.Sort(numbers)
		inv.files[dir] = numbers
	}
	return inv
}

// lacks reports whether a relation's file was missing from a directory that was listed.
func (inv *Inventory) lacks(path string) bool {
	numbers, listed := inv.files[filepath.Dir(path)]
	n, err := strconv.ParseUint(filepath.Base(path), 10, 64)
	_, found := slices.BinarySearch(numbers, n)
	return listed && err == nil && !found
}

// databaseDirs returns the directories with relation files, relative to the data directory.
func databaseDirs(in *instance.Instance) []string {
	dirs := []string{"global"}
	for _, pattern := range []string{"/base/[0-9]*", "/pg_tblspc/*/PG_*/[0-9]*"} {
		found, _ := filepath.Glob(fsutil.GlobEscape(in.Cfg.DataDir) + pattern) // The pattern is valid.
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
