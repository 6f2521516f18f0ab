package filesys

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
)

// SpareSuffix ends the name of a file's spare: blocks that are allocated in advance, so that the file can be replaced
// on a full disk. This does not help on a copy-on-write file system, where overwriting allocates too.
const SpareSuffix = ".spare"

// Reserve makes sure that name has a spare of at least size bytes.
func Reserve(dir *os.Root, name string, size int) error {
	spare := name + SpareSuffix
	if info, err := dir.Lstat(spare); err == nil && info.Mode().IsRegular() && info.Size() >= int64(size) {
		return nil
	}
	f, err := openSpare(dir, name, os.O_CREATE)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, size))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// ReplaceFromSpare replaces name atomically and durably without allocating a block or an inode, provided that content
// fits into the spare. The old file becomes the next spare. Use it only after an ordinary replacement has failed: a
// reader that keeps the old file open would see it overwritten by the next call.
func ReplaceFromSpare(dir *os.Root, name string, content []byte) error {
	f, err := openSpare(dir, name, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Truncate(int64(len(content)))
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	parent, err := dir.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	return swapNames(parent, path.Base(name)+SpareSuffix, path.Base(name))
}

// openSpare refuses a link: the directory may belong to a user with fewer privileges than the agent.
func openSpare(dir *os.Root, name string, flag int) (*os.File, error) {
	spare := name + SpareSuffix
	switch info, err := dir.Lstat(spare); {
	case errors.Is(err, fs.ErrNotExist):
		flag |= os.O_EXCL
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file; remove it", spare)
	}
	return dir.OpenFile(spare, os.O_WRONLY|flag, 0o600)
}
