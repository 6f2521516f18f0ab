package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// file is a file to be written.
type file struct {
	path string
	raw  []byte
	mode os.FileMode
}

// create writes new files. If one exists or cannot be written, none is left behind.
func create(files ...file) error {
	for _, f := range files {
		if _, err := os.Lstat(f.path); err == nil {
			return there(f.path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("write: %w", err)
		}
	}
	for n, f := range files {
		if err := f.create(); err != nil {
			for _, done := range files[:n] {
				err = errors.Join(err, os.Remove(done.path))
			}
			return err
		}
	}
	return nil
}

func there(path string) error {
	return &usageError{text: path + " already exists", do: "use another --dir, or --renew to replace the " +
		"certificate of a node, host or user"}
}

func (f file) create() error {
	to, err := os.OpenFile(f.path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, f.mode)
	if errors.Is(err, fs.ErrExist) {
		return there(f.path)
	}
	if err != nil {
		return fmt.Errorf("write: %w", err)
	}
	_, err = to.Write(f.raw)
	if err = errors.Join(err, to.Sync(), to.Close()); err != nil {
		return fmt.Errorf("write: %w", errors.Join(err, os.Remove(f.path)))
	}
	return nil
}

// replace replaces each file atomically and sets its mode.
func replace(files ...file) error {
	for _, f := range files {
		if err := f.replace(); err != nil {
			return fmt.Errorf("write %s: %w", f.path, err)
		}
	}
	return nil
}

func (f file) replace() error {
	to, err := os.CreateTemp(filepath.Dir(f.path), ".new-*")
	if err != nil {
		return err
	}
	_, err = to.Write(f.raw)
	err = errors.Join(err, to.Chmod(f.mode), to.Sync(), to.Close())
	if err == nil {
		err = os.Rename(to.Name(), f.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(to.Name()))
	}
	return nil
}
