package filesys

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// CopyTreeAttributes gives every file and directory in to the attributes of the same path in from.
// It follows no link below the two roots. skip, if not nil, excludes a path and all below it.
func CopyTreeAttributes(ctx context.Context, from, to string, skip func(rel string, old fs.FileInfo) bool) error {
	source, err := os.OpenRoot(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenRoot(to)
	if err != nil {
		return err
	}
	defer target.Close()
	return treeCopy{source, target, skip}.copyEntry(ctx, ".")
}

type treeCopy struct {
	source, target *os.Root
	skip           func(string, fs.FileInfo) bool
}

func (c treeCopy) copyEntry(ctx context.Context, rel string) error {
	old, err := c.source.Lstat(rel)
	if err = errors.Join(err, ctx.Err()); err != nil || (c.skip != nil && c.skip(rel, old)) {
		return err
	}
	switch current, err := c.target.Lstat(rel); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case current.Mode().Type() != old.Mode().Type(), !old.IsDir() && !old.Mode().IsRegular():
		return nil
	}
	children, err := c.copyAttributes(rel, old.IsDir())
	for _, name := range children {
		if err := c.copyEntry(ctx, filepath.Join(rel, name)); err != nil {
			return err
		}
	}
	return err
}

// copyAttributes also returns the entries of a source directory.
func (c treeCopy) copyAttributes(rel string, isDir bool) (children []string, err error) {
	from, err := c.source.OpenFile(rel, openFlags, 0)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	to, err := c.target.OpenFile(rel, openFlags, 0)
	if err != nil {
		return nil, err
	}
	defer to.Close()
	s, err := ReadFileAttributes(from)
	if err != nil {
		return nil, err
	}
	if err := s.ApplyFile(to); err != nil || !isDir {
		return nil, err
	}
	return from.Readdirnames(0)
}
