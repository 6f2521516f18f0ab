//go:build linux

package hostfiles

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// StashSuffix names the directory beside the data directory that holds the host's entries during a rewind.
const StashSuffix = agentfile.HostFiles

var (
	// transientFile matches what describes one run or one copy of the database.
	transientFile = regexp.MustCompile(`^(\.s\.PGSQL\.|\.witness-|backup_label|tablespace_map|\w+\.signal)`)
	// extensionDir matches the directories in which extensions keep data.
	extensionDir = regexp.MustCompile(`^(pg_|orioledb)`)
)

// findLogDir returns the log_directory of the data directory that is now at dir, relative to it.
func findLogDir(in *instance.Instance, dir string) string {
	refs := ConfigReferences(in, dir)
	rel, _ := refs.relativePath(resolvePath(in.Cfg.DataDir, cmp.Or(refs.logDir, "log")))
	return rel
}

// listEntries returns the entries of a data directory that are not the database's: configuration, logs, scripts.
func listEntries(in *instance.Instance, dir string) (names []string, err error) {
	linked := map[string]bool{} // WAL or a tablespace may be inside the data directory under any name.
	links, _ := filepath.Glob(filesys.GlobEscape(dir) + "/pg_tblspc/*")
	for _, link := range append(links, dir+"/pg_wal") {
		rel := strings.TrimPrefix(strings.TrimPrefix(instance.LinkTarget(link), dir+"/"), in.Cfg.DataDir+"/")
		top, _, _ := strings.Cut(rel, "/")
		linked[top] = true
	}
	logs := findLogDir(in, dir)
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		name := entry.Name()
		extension := entry.IsDir() && name != logs && extensionDir.MatchString(name)
		if !BelongsToDatabase(name) && !transientFile.MatchString(name) && !linked[name] && !extension {
			names = append(names, name)
		}
	}
	return names, err
}

// MoveEntries moves the host's entries to another directory. Those that cannot be moved, such as mount points, stay.
func MoveEntries(in *instance.Instance, from, to string) error {
	const flags = os.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW // A planted link must not redirect a root agent.
	source, err := os.OpenFile(from, flags, 0)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, flags, 0)
	if err != nil {
		return err
	}
	defer target.Close()
	names, err := listEntries(in, from)
	for _, name := range names {
		failed := unix.Renameat(int(source.Fd()), name, int(target.Fd()), name)
		if failed != nil && !slices.Contains([]error{unix.EBUSY, unix.EXDEV, unix.EACCES}, failed) {
			err = errors.Join(err, fmt.Errorf("move %s to %s: %w", name, to, failed))
		}
	}
	return errors.Join(err, target.Sync(), source.Sync())
}

// CopyEntries copies the host's entries, with their attributes, into a copy of the partner's data directory. Within a
// subdirectory, which could be an extension's, it replaces only logs, text files and the host's own files.
// It continues after errors.
func (own OwnFiles) CopyEntries(in *instance.Instance, from string, to *dbuser.Files) error {
	source, err := os.OpenRoot(from)
	if err != nil {
		return err
	}
	defer source.Close()
	c := entryCopier{source: source, target: to, own: own, logDir: findLogDir(in, from)}
	names, err := listEntries(in, from)
	for _, name := range names {
		err = errors.Join(err, c.copyEntry(name))
	}
	return errors.Join(err, to.Sync("."))
}

type entryCopier struct {
	source *os.Root
	target *dbuser.Files
	own    OwnFiles
	logDir string
}

func (c entryCopier) copyEntry(name string) error {
	info, err := c.source.Lstat(name)
	if err != nil || info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
		return err
	}
	if name == c.logDir && info.IsDir() && isUnusable(info, c.target.User) && info.Mode()&0o022 == 0 {
		return fmt.Errorf("%s is left out, because the server could not write its log there", name)
	}
	switch theirs, err := c.target.Root.Lstat(name); {
	case err != nil, info.IsDir() && theirs.IsDir() && name != c.logDir:
	case strings.Contains(name, "/") && name != c.logDir && !c.own.Covers(name) &&
		(!isText(c.source, name) || !isText(c.target.Root, name)):
		if info.Mode().IsRegular() && theirs.Mode().IsRegular() && !isUnusable(info, c.target.User) {
			return c.copyAttributes(name)
		}
		return nil
	case info.Mode()&0o044 == 0 && isUnusable(info, c.target.User) && !c.own.Covers(name):
		return nil // The server cannot read this host's file, which may be why it is cloned.
	default:
		if err := c.target.Root.RemoveAll(name); err != nil {
			return err
		}
	}
	if link, err := c.source.Readlink(name); err == nil {
		user := dbuser.Of(info, c.target.User)
		return cmp.Or(c.target.Root.Symlink(link, name), c.target.Root.Lchown(name, user.UID, user.GID))
	}
	// Logs and dumps can be large. Other files are copied, so that an edit in a saved directory does not change them.
	if !info.IsDir() && (info.Size() > maxOwnFileSize || filepath.Dir(name) == c.logDir) && c.linkFile(name) == nil {
		return nil
	}
	return c.copyContent(name, info.IsDir())
}

// isText reports whether a regular file begins like a script or a note. An extension's data is binary, and must match
// the database that was copied.
func isText(root *os.Root, name string) bool {
	if info, err := root.Lstat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	head, err := io.ReadAll(io.LimitReader(f, 8<<10))
	return err == nil && !slices.ContainsFunc(head, func(b byte) bool { return b < '\a' || (b > '\r' && b < '\x1b') })
}

// copyAttributes is for a file that keeps the partner's content. pg_rewind gives it the mode of a data file.
func (c entryCopier) copyAttributes(name string) error {
	from, err := c.source.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := c.target.Root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer to.Close()
	attributes, err := filesys.ReadFileAttributes(from)
	if err != nil {
		return err
	}
	return attributes.ApplyFile(to)
}

func (c entryCopier) linkFile(name string) error {
	from, err := c.source.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := c.target.Root.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer to.Close()
	return unix.Linkat(int(from.Fd()), filepath.Base(name), int(to.Fd()), filepath.Base(name), 0)
}

func (c entryCopier) copyContent(name string, isDir bool) error {
	from, err := c.source.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	attributes, err := filesys.ReadFileAttributes(from)
	flags := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if isDir && err == nil {
		flags = os.O_RDONLY | unix.O_DIRECTORY
		err = c.target.Mkdir(name)
	}
	if err != nil {
		return err
	}
	to, err := c.target.Root.OpenFile(name, flags, 0o600)
	if err != nil {
		return err
	}
	defer to.Close()
	var children []string
	if isDir {
		children, err = listChildren(from)
	} else {
		_, err = io.Copy(to, from)
	}
	for _, child := range children {
		err = errors.Join(err, c.copyEntry(filepath.Join(name, child)))
	}
	if err = errors.Join(err, attributes.ApplyFile(to), to.Sync()); err != nil && !isDir {
		return errors.Join(err, c.target.Root.Remove(name))
	}
	return err
}

// listChildren refuses a mount point, whose content could fill the data disk.
func listChildren(dir *os.File) ([]string, error) {
	if mount, _ := datadir.IsMountPoint(dir.Name()); mount {
		return nil, fmt.Errorf("%s is a mount point, so its content stays there", dir.Name())
	}
	return dir.Readdirnames(0)
}
