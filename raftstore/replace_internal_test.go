package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestReplacementSurvivesEveryInterruption stops before each rename in turn.
func TestReplacementSurvivesEveryInterruption(t *testing.T) {
	names := []string{formatFile, logFile, filepath.Join(snapshotDir, "one")}
	fill := func(dir, content string, names ...string) {
		for _, name := range names {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), writeSynced(path, content)); err != nil {
				t.Fatal(err)
			}
		}
	}
	holds := func(dir, content string, names ...string) bool {
		for _, name := range names {
			if got, _ := os.ReadFile(filepath.Join(dir, name)); string(got) != content {
				return false
			}
		}
		return true
	}
	old := &Offline{stores: &Stores{Close: func() error { return nil }}}
	for limit, finished := 0, false; !finished; limit++ {
		r := Replacement{Dir: t.TempDir()}
		backup := filepath.Join(BackupDir, "one")
		fill(r.Dir, "old", append(names, backup)...)
		fill(r.Staging(), "new", names...)
		dying, left := r, limit
		dying.rename = func(from, to string) error {
			if left--; left < 0 {
				return errors.New("power failure")
			}
			return os.Rename(from, to)
		}
		_, err := dying.Commit(old)
		switch finished = err == nil; {
		case finished:
		case r.Interrupted():
			if checkFormat(r.Dir, false) == nil || r.Begin() == nil {
				t.Fatalf("after %d renames: a node starts, or the staged files are discarded", limit)
			}
			_, err = r.Commit(nil)
		case holds(r.Dir, "old", names...):
			_, err = r.Commit(old)
		}
		kept, _ := filepath.Glob(filepath.Join(r.Dir, ReplacedPrefix+"*"))
		if err != nil || len(kept) != 1 || !holds(kept[0], "old", names...) || !holds(r.Dir, "new", names...) ||
			!holds(r.Dir, "old", backup) {
			t.Fatalf("after %d renames: %v, kept %v", limit, err, kept)
		}
	}
}
