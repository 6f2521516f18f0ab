package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// A data directory may be a mount point, so its contents are replaced file by file. The new files are fully
// staged in a subdirectory before any old file moves. The format file is moved out first and moved in last, and
// no release starts without it. The existing subdirectories show the progress of an interrupted replacement.
const (
	stagingDir = "recovery.new"
	leavingDir = "recovery.old"

	// ReplacedPrefix begins the name of the subdirectory that keeps the files from before a recovery.
	ReplacedPrefix = "before-recovery-"
	// BackupDir is a subdirectory that this package leaves alone.
	BackupDir = "backups"

	fileTimeLayout = "20060102T150405Z"
)

// Replacement replaces the contents of a data directory: Begin, [Restore] into Staging, Commit.
type Replacement struct {
	Dir string

	rename func(from, to string) error // nil: os.Rename; tests interrupt here
}

// Staging returns the directory in which the new contents are prepared.
func (r Replacement) Staging() string { return filepath.Join(r.Dir, stagingDir) }

// Contents lists the files that a replacement would move away. A missing directory has none.
func (r Replacement) Contents() ([]string, error) {
	entries, err := os.ReadDir(r.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the data directory: %w", withRemedy(err))
	}
	var names []string
	for _, e := range entries {
		stays := []string{"lost+found", formatFile + ".tmp", BackupDir, stagingDir, leavingDir}
		name := e.Name()
		if !slices.Contains(stays, name) && !strings.HasPrefix(name, ReplacedPrefix) && !resolver.IsOwnFile(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// Interrupted reports whether a Commit is unfinished.
func (r Replacement) Interrupted() bool {
	return filesys.MayExist(filepath.Join(r.Staging(), formatFile)) && !filesys.MayExist(filepath.Join(r.Dir, formatFile))
}

// Begin removes the uncommitted files of an earlier attempt.
func (r Replacement) Begin() error {
	if r.Interrupted() {
		return fmt.Errorf("a recovery of %s was interrupted: finish it with witnessd recover", r.Dir)
	}
	return os.RemoveAll(r.Staging())
}

// Commit puts the staged files in place, or finishes an interrupted Commit. old is the open directory, which it closes,
// or nil. It returns the subdirectory with the former files; empty if this call has moved none.
func (r Replacement) Commit(old *Offline) (kept string, err error) {
	leaving := filepath.Join(r.Dir, leavingDir)
	if old != nil {
		if err = os.MkdirAll(leaving, 0o700); err == nil {
			err = r.move(r.Dir, leaving, formatFile)
		}
		err = errors.Join(err, old.Close()) // from here on no node can start on the directory
	}
	if err == nil && filesys.MayExist(leaving) {
		kept, err = r.moveAside(leaving)
	}
	if err == nil {
		err = r.moveIn()
	}
	if err != nil {
		return "", fmt.Errorf("replace the files in %s: %w; no data is lost, and witnessd recover continues from here",
			r.Dir, withRemedy(err))
	}
	return kept, nil
}

func (r Replacement) moveAside(leaving string) (string, error) {
	names, err := r.Contents()
	if err == nil {
		err = r.move(r.Dir, leaving, names...)
	}
	if err != nil {
		return "", err
	}
	name := ReplacedPrefix + clock.Now().UTC().Format(fileTimeLayout)
	for filesys.MayExist(filepath.Join(r.Dir, name)) {
		name += "+"
	}
	kept := filepath.Join(r.Dir, name)
	if err := r.renameFile(leaving, kept); err != nil {
		return "", err
	}
	return kept, filesys.SyncDir(r.Dir)
}

func (r Replacement) moveIn() error {
	entries, err := os.ReadDir(r.Staging())
	if err != nil {
		return err
	}
	var names []string
	for _, e := range entries {
		if e.Name() != formatFile {
			names = append(names, e.Name())
		}
	}
	if err := r.move(r.Staging(), r.Dir, append(names, formatFile)...); err != nil {
		return err
	}
	return os.Remove(r.Staging())
}

// move makes each rename durable before the next, because their order matters after a power failure.
func (r Replacement) move(from, to string, names ...string) error {
	for _, name := range names {
		if err := r.renameFile(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
		if err := errors.Join(filesys.SyncDir(to), filesys.SyncDir(from)); err != nil {
			return err
		}
	}
	return nil
}

func (r Replacement) renameFile(from, to string) error {
	if r.rename != nil {
		return r.rename(from, to)
	}
	return os.Rename(from, to)
}

// WriteFile atomically replaces a private file other than the log. A crash leaves the old or the complete new
// version.
func WriteFile(path string, content []byte) error {
	temp := path + unfinishedSuffix
	err := writeSynced(temp, string(content))
	if err == nil {
		err = os.Rename(temp, path)
	}
	if err != nil {
		_ = os.Remove(temp) // it may not exist
		return err
	}
	return filesys.SyncDir(filepath.Dir(path))
}
