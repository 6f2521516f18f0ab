//go:build linux

package dbuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Update is [Files.Write] for a file that the administrator may have customized: a link stays a link, and a file that
// belongs to the owner keeps its attributes. mode applies to any other file.
func (s *Files) Update(name string, content []byte, mode fs.FileMode, durable bool) error {
	if _, err := s.Root.Readlink(name); err == nil {
		return Rewrite(filepath.Join(s.Root.Name(), name), content, s.User)
	}
	old, err := s.readAttributes(name)
	if err != nil || old.UID != s.User.UID || old.Mode&unix.S_IRUSR == 0 {
		return s.Write(name, content, mode, durable) // The server must be able to read the result.
	}
	return s.write(name, content, old.ApplyFile, durable)
}

func (s *Files) readAttributes(name string) (filesys.Attributes, error) {
	seen, err := s.Root.Lstat(name)
	if err != nil {
		return filesys.Attributes{}, err
	}
	if !seen.Mode().IsRegular() {
		return filesys.Attributes{}, errors.New("it is not a regular file")
	}
	f, err := s.Root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return filesys.Attributes{}, err
	}
	defer f.Close()
	if opened, err := f.Stat(); err != nil || !os.SameFile(seen, opened) {
		return filesys.Attributes{}, errors.New("another program has just replaced it")
	}
	return filesys.ReadFileAttributes(f)
}

// Rewrite atomically replaces an administrator's file and preserves its attributes. It writes through a link that
// belongs to root or to the file's owner; any other link could redirect a root agent's write.
func Rewrite(name string, text []byte, user User) error {
	if err := rewrite(name, text, user); err != nil {
		return fmt.Errorf("change %s: %w", name, err)
	}
	return nil
}

func rewrite(name string, text []byte, user User) error {
	target, linkOwners, err := followLinks(name)
	if err != nil {
		return err
	}
	dir, base := filepath.Split(target)
	files, err := Open(dir+".", user)
	if err != nil {
		return err
	}
	defer files.Close()
	old, err := files.readAttributes(base)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(linkOwners, func(uid int) bool { return uid != 0 && uid != old.UID }) {
		return fmt.Errorf("it is a link to another user's file, %s; if that is intended, give the link to root (chown -h)",
			target)
	}
	return files.replace(base, text, old.ApplyFile, true)
}

// followLinks returns the end of a chain of links, and the owner of each link.
func followLinks(name string) (target string, owners []int, err error) {
	const maxLinks = 40 // as in Linux
	for range maxLinks {
		next, uid, err := readLink(name)
		if err != nil || next == "" {
			return name, owners, err
		}
		if dir, _ := filepath.Split(name); !filepath.IsAbs(next) {
			next = dir + next // Join would resolve ".." without regard to links.
		}
		name = next
		owners = append(owners, uid)
	}
	return "", nil, unix.ELOOP
}

// readLink returns a link's target and owner, or "" for any other file. It reads both from one descriptor, because the
// link may be exchanged meanwhile.
func readLink(name string) (target string, uid int, err error) {
	f, err := os.OpenFile(name, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return "", 0, err
	}
	defer f.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil || stat.Mode&unix.S_IFMT != unix.S_IFLNK {
		return "", 0, err
	}
	buffer := make([]byte, unix.PathMax)
	size, err := unix.Readlinkat(int(f.Fd()), "", buffer)
	return string(buffer[:max(size, 0)]), int(stat.Uid), err
}
