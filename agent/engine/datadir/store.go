//go:build linux

package datadir

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The files that describe a saved directory.
const (
	SummaryFile = "summary.json"
	ReadmeFile  = "README.txt"
)

// SavedStore manages the saved directories of one instance.
type SavedStore struct {
	Place
	Keep int // how many expendable directories stay; rejoin.keep_diverged
	Log  *slog.Logger

	// Parse interprets the content of a SummaryFile. It returns the zero Summary if it cannot.
	Parse func(text []byte) SavedSummary
	// Remove deletes a directory with its parts on other disks.
	Remove func(dir string) error
	// Warning names the directories that need an operator. Its variant is for commits that may have been acknowledged.
	Warning *warning.Kind
	// ReviewFile is the file in a directory that an operator should read first.
	ReviewFile string
}

// SavedSummary is what an engine's summary establishes. The zero value proves nothing.
type SavedSummary struct {
	Directory string // for which it was written
	Evidence  Evidence
	Text      string // what the directory holds, as a clause whose subject is the directory; may be empty
}

// Describes reports whether the summary was written for dir. A directory with another name may have been in use since.
func (s SavedSummary) Describes(dir string) bool {
	return filepath.Base(s.Directory) == filepath.Base(dir)
}

// SavedDir is a saved directory.
type SavedDir struct {
	Path    string
	Verdict Verdict
	Text    string // as in Summary
}

// List returns the saved directories, oldest first.
func (s SavedStore) List() ([]SavedDir, error) {
	paths, err := s.Kept()
	dirs := make([]SavedDir, len(paths))
	for i, path := range paths {
		dirs[i] = s.read(path)
	}
	return dirs, err
}

func (s SavedStore) read(path string) SavedDir {
	var summary SavedSummary
	if text, err := os.ReadFile(filepath.Join(path, SummaryFile)); err == nil {
		summary = s.Parse(text)
	}
	if !summary.Describes(path) {
		summary = SavedSummary{}
	}
	return SavedDir{Path: path, Verdict: summary.Evidence.Verdict(), Text: summary.Text}
}

// Prunable returns the directories that are proved expendable, except for the newest keep.
func (s SavedStore) Prunable(keep int) ([]string, error) {
	dirs, err := s.List()
	if err != nil {
		return nil, err
	}
	paths := slices.DeleteFunc(pathsWith(dirs, Delete), mayHoldMount)
	return paths[:max(0, len(paths)-max(0, keep))], nil
}

// Prune deletes the expendable directories beyond Keep.
func (s SavedStore) Prune() error {
	paths, err := s.Prunable(s.Keep)
	if err != nil {
		return err
	}
	for _, path := range paths {
		s.Log.Info("deleting a saved directory beyond rejoin.keep_diverged; the primary had all of its commits",
			slog.String("dir", path))
		if err := s.Remove(path); err != nil {
			return fmt.Errorf("delete a saved directory: %w", err)
		}
	}
	return nil
}

func pathsWith(dirs []SavedDir, verdict Verdict) (paths []string) {
	for _, d := range dirs {
		if d.Verdict == verdict {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

// mayHoldMount reports whether deleting dir could empty a mounted disk, of which its summary says nothing.
func mayHoldMount(dir string) bool {
	mounted, err := filesys.MountPoints()
	return err != nil || slices.ContainsFunc(mounted, func(mount string) bool { return filesys.IsWithin(dir, mount) })
}
