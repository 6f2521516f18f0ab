package witnessd

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// CheckPermissions refuses a data directory or secret file that other users can access. Reading the Raft log reveals
// every pair and its history, and writing it controls the witness. Missing files are accepted; they are created
// private.
func (c Config) CheckPermissions() error {
	err := checkPrivate(c.DataDir)
	for _, h := range c.Webhooks {
		err = errors.Join(err, checkSecret("secret_file of webhook "+h.Name, h.SecretFile))
	}
	return err
}

// checkPrivate checks the permissions of the data directory and everything in it, all of which witnessd has
// written.
func checkPrivate(dir string) error {
	dir, err := filepath.EvalSymlinks(dir) // it may be a link to another disk
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check data_dir: %w", err)
	}
	if err := checkDirectory(dir); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist) || path == dir:
			return nil // deleted meanwhile, or checked above
		case err != nil:
			return err
		case e.Name() == "lost+found" && e.IsDir():
			return fs.SkipDir // belongs to the file system and is owned by root
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		return checkEntry(dir, path, info, firstPathElement(rel) == snapshotsDir)
	})
}

// snapshotsDir is the directory in which earlier releases created files with the default umask. The private data
// directory protects them, and the node fixes their modes when it opens them.
const snapshotsDir = "snapshots"

// firstPathElement returns the first element of a relative path.
func firstPathElement(path string) string {
	for dir := filepath.Dir(path); dir != "."; dir = filepath.Dir(path) {
		path = dir
	}
	return path
}
