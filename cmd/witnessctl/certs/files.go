package certs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// File is a file to be written.
type File struct {
	Path    string
	Content []byte
	Mode    os.FileMode
}

// CreateFiles writes new files. If one exists or cannot be written, none is left behind.
func CreateFiles(files ...File) error {
	for _, f := range files {
		if _, err := os.Lstat(f.Path); err == nil {
			return existsError(f.Path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("write: %w", err)
		}
	}
	for n, f := range files {
		if err := f.createNew(); err != nil {
			for _, done := range files[:n] {
				err = errors.Join(err, os.Remove(done.Path))
			}
			return err
		}
	}
	return nil
}

func existsError(path string) error {
	return &cmdline.UsageError{Text: path + " already exists", Remedy: "use another --dir, or --renew to replace the " +
		"certificate of a node, host or user"}
}

func (f File) createNew() error {
	to, err := os.OpenFile(f.Path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, f.Mode)
	if errors.Is(err, fs.ErrExist) {
		return existsError(f.Path)
	}
	if err != nil {
		return fmt.Errorf("write: %w", err)
	}
	_, err = to.Write(f.Content)
	if err = errors.Join(err, to.Sync(), to.Close(), filesys.SyncDir(filepath.Dir(f.Path))); err != nil {
		return fmt.Errorf("write: %w", errors.Join(err, os.Remove(f.Path)))
	}
	return nil
}

// ReplaceFiles replaces each file atomically and sets its mode.
func ReplaceFiles(files ...File) error {
	for _, f := range files {
		if err := f.replaceAtomically(); err != nil {
			return fmt.Errorf("write %s: %w", f.Path, err)
		}
	}
	return nil
}

func (f File) replaceAtomically() error {
	to, err := os.CreateTemp(filepath.Dir(f.Path), ".new-*")
	if err != nil {
		return err
	}
	_, err = to.Write(f.Content)
	err = errors.Join(err, to.Chmod(f.Mode), to.Sync(), to.Close())
	if err == nil {
		err = os.Rename(to.Name(), f.Path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(to.Name()))
	}
	return filesys.SyncDir(filepath.Dir(f.Path))
}
