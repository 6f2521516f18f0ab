//go:build linux

package dbuser

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Files writes files into a directory as the instance's owner. It uses os.Root and always creates new files,
// because a symlink planted by that less privileged user must not redirect a root agent's write.
type Files struct {
	Root *os.Root
	User User
}

// Open opens a directory.
func Open(dir string, user User) (*Files, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return &Files{Root: root, User: user}, nil
}

// Close closes the directory.
func (s *Files) Close() { _ = s.Root.Close() }

// Mkdir creates a directory that belongs to the owner, unless it exists.
func (s *Files) Mkdir(name string) error {
	err := s.Root.Mkdir(name, 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	if err := s.Root.Lchown(name, s.User.UID, s.User.GID); err != nil {
		return fmt.Errorf("chown %s to %s: %w", name, s.User.Name, err)
	}
	return nil
}

// Write replaces a file atomically. On a full disk it uses the file's spare, if [Files.Reserve] has created one.
func (s *Files) Write(name string, content []byte, mode fs.FileMode, durable bool) error {
	return s.write(name, content, s.ownWithMode(mode), durable)
}

// ownWithMode returns a function that gives a file to the owner, and overrides the agent's umask.
func (s *Files) ownWithMode(mode fs.FileMode) func(*os.File) error {
	return func(f *os.File) error { return errors.Join(f.Chown(s.User.UID, s.User.GID), f.Chmod(mode)) }
}

func (s *Files) write(name string, content []byte, setAttributes func(*os.File) error, durable bool) error {
	err := s.replace(name, content, setAttributes, durable)
	if filesys.IsFull(err) && s.Has(name+filesys.SpareSuffix) {
		defer s.lockSpare(name)()
		err = filesys.ReplaceFromSpare(s.Root, name, content)
	}
	if err != nil {
		return fmt.Errorf("write %s in the data directory: %w", name, err)
	}
	return nil
}

// Replace is Write for a file outside of a data directory.
func (s *Files) Replace(name string, content []byte, mode fs.FileMode, durable bool) error {
	return s.replace(name, content, s.ownWithMode(mode), durable)
}

func (s *Files) replace(name string, content []byte, setAttributes func(*os.File) error, durable bool) error {
	draft := name + ".draft"
	if err := s.Root.Remove(draft); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := s.Root.OpenFile(draft, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = setAttributes(f)
	}
	if err == nil && durable {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = s.Root.Rename(draft, name)
	}
	if err != nil {
		_ = s.Root.Remove(draft)
		return err
	}
	if !durable {
		return nil
	}
	return s.Sync(path.Dir(name))
}

// Ensure writes a file durably unless it already has this content.
func (s *Files) Ensure(name string, content []byte) error {
	have, err := s.Root.ReadFile(name)
	if err == nil && bytes.Equal(have, content) {
		return nil
	}
	return s.Write(name, content, 0o600, true)
}

// Remove deletes a file durably, if it is there.
func (s *Files) Remove(name string) error {
	err := s.Root.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = s.Sync(path.Dir(name))
	}
	if err != nil {
		return fmt.Errorf("remove %s from the data directory: %w", name, err)
	}
	return nil
}

// Has reports whether name exists.
func (s *Files) Has(name string) bool {
	_, err := s.Root.Lstat(name)
	return err == nil
}

// Sync makes a directory's entries durable.
func (s *Files) Sync(name string) error {
	dir, err := s.Root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Of returns the owner of a file, or otherwise if info has none.
func Of(info fs.FileInfo, otherwise User) User {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return User{UID: int(stat.Uid), GID: int(stat.Gid)}
	}
	return otherwise
}
