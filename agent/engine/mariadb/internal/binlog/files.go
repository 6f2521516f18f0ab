package binlog

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
)

// Files returns the numbered files of a binlog, oldest first.
func Files(base string) ([]string, error) {
	found, err := filepath.Glob(fsutil.GlobEscape(base) + ".[0-9]*")
	if err != nil {
		return nil, fmt.Errorf("list the binlog files: %w", err)
	}
	found = slices.DeleteFunc(found, func(name string) bool {
		return strings.Trim(strings.TrimPrefix(filepath.Ext(name), "."), "0123456789") != ""
	})
	// The numbers have six digits, and more when those are used up.
	slices.SortFunc(found, func(a, b string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}
		return strings.Compare(a, b)
	})
	return found, nil
}

// FindMissing finds the transactions in files (oldest first) that other lacks. It returns the position before them,
// their GTIDs, and the files from the first of them on.
func FindMissing(files []string, other History) (before Position, found []GTID, rest []string, err error) {
	for i, name := range slices.Backward(files) {
		here, shared := Position{}, true
		var more []GTID
		err := scanTransactions([]string{name}, func(begin Position) {
			maps.Copy(here, begin)
			shared = other.HasAll(begin)
		}, func(t Transaction) {
			if !other.Has(t.GTID) {
				more = append(more, t.GTID)
			} else if len(more) == 0 {
				here.Advance(t.GTID)
			}
		})
		if err != nil {
			return nil, nil, nil, err
		}
		before, found, rest = here, append(more, found...), files[i:]
		if shared {
			break
		}
	}
	return before, found, rest, nil
}

// EndCache caches the end position of a stopped server's binlog, because finding it reads the last file.
type EndCache struct {
	stamp string
	last  Position
}

// EndOf returns the end of the binlog with the given base name, or zero if it cannot be read.
func (l *EndCache) EndOf(base string) engine.Position {
	if base == "" {
		return engine.Position{}
	}
	files, err := Files(base)
	if err != nil || len(files) == 0 {
		return engine.Position{}
	}
	info, err := os.Stat(files[len(files)-1])
	if err != nil {
		return engine.Position{}
	}
	stamp := fmt.Sprint(info.Name(), info.Size(), info.ModTime())
	if stamp != l.stamp {
		l.stamp = stamp
		l.last, _ = endPosition(files)
	}
	return l.last.ToEngine()
}
