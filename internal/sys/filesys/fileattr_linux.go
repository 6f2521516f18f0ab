package filesys

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Attributes holds the attributes of one file or directory.
type Attributes struct {
	UID    int               `json:"uid"`
	GID    int               `json:"gid"`
	Mode   uint32            `json:"mode"` // as for chmod(2)
	Xattrs map[string][]byte `json:"xattrs,omitempty"`
}

// openFlags do not wait for the writer of a FIFO.
const openFlags = os.O_RDONLY | unix.O_NONBLOCK

// ReadAttributes returns the attributes of a path, or of its target if it is a link.
func ReadAttributes(path string) (Attributes, error) {
	f, err := os.OpenFile(path, openFlags, 0)
	if err != nil {
		return Attributes{}, err
	}
	defer f.Close()
	return ReadFileAttributes(f)
}

// ReadFileAttributes returns the attributes of an open file.
func ReadFileAttributes(f *os.File) (Attributes, error) {
	var stat unix.Stat_t
	xattrs, err := readXattrs(int(f.Fd()))
	if err = errors.Join(err, unix.Fstat(int(f.Fd()), &stat)); err != nil {
		return Attributes{}, fmt.Errorf("read the attributes of %s: %w", f.Name(), err)
	}
	s := Attributes{UID: int(stat.Uid), GID: int(stat.Gid), Mode: stat.Mode &^ unix.S_IFMT, Xattrs: xattrs}
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR {
		s.Mode &^= unix.S_ISUID | unix.S_ISGID
	}
	return s, nil
}

func readXattrs(fd int) (map[string][]byte, error) {
	names, err := readSized(func(b []byte) (int, error) { return unix.Flistxattr(fd, b) })
	if err != nil && !errors.Is(err, unix.ENOTSUP) {
		return nil, err
	}
	xattrs := map[string][]byte{}
	for name := range strings.SplitSeq(string(names), "\x00") {
		switch name {
		case "", "security.capability", "security.ima", "security.evm": // They are valid for the old content only.
			continue
		}
		xattrs[name], err = readSized(func(b []byte) (int, error) { return unix.Fgetxattr(fd, name, b) })
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return xattrs, nil
}

// readSized makes a system call twice: for the size of its result, and for the result.
func readSized(call func([]byte) (int, error)) ([]byte, error) {
	size, err := call(nil)
	if err != nil || size == 0 {
		return nil, err
	}
	result := make([]byte, size)
	size, err = call(result)
	return result[:max(size, 0)], err
}

// Apply sets the attributes of a path. It refuses a link, which a less privileged user may have planted.
func (s Attributes) Apply(path string) error {
	f, err := os.OpenFile(path, openFlags|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.ApplyFile(f)
}

// ApplyFile sets the attributes of an open file, and removes ACLs that the file has only inherited. It omits extended
// attributes that the file system does not support.
func (s Attributes) ApplyFile(f *os.File) error {
	have, err := ReadFileAttributes(f)
	if err != nil {
		return err
	}
	fd := int(f.Fd())
	if have.UID != s.UID || have.GID != s.GID {
		err = unix.Fchown(fd, s.UID, s.GID)
	}
	for name := range have.Xattrs {
		if _, wanted := s.Xattrs[name]; !wanted && strings.HasPrefix(name, "system.posix_acl_") {
			err = errors.Join(err, unix.Fremovexattr(fd, name))
		}
	}
	for name, value := range s.Xattrs {
		if old, ok := have.Xattrs[name]; ok && bytes.Equal(old, value) {
			continue
		}
		if failed := unix.Fsetxattr(fd, name, value, 0); failed != nil && !errors.Is(failed, unix.ENOTSUP) {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, failed))
		}
	}
	if have.Mode != s.Mode { // Some file systems, such as Proxmox's, refuse any change.
		err = errors.Join(err, unix.Fchmod(fd, s.Mode))
	}
	if err != nil {
		return fmt.Errorf("set the attributes of %s: %w", f.Name(), err)
	}
	return nil
}

// CopyAttributes gives one file or directory the attributes of another. Call it before filling a directory, so that the
// new files inherit its group, default ACL and label.
func CopyAttributes(from, to string) error {
	s, err := ReadAttributes(from)
	if err != nil {
		return err
	}
	return s.Apply(to)
}
