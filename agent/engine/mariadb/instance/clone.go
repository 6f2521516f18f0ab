//go:build linux

package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// CloneLayout is a directory that is being prepared to replace the data directory.
type CloneLayout struct {
	Layout
	dir    string
	linked []string
	plan   plan
	placed map[string]bool // the final paths of the backup's files and directories, without links
}

// NewClone creates dir for a backup to be unpacked in. Linked databases arrive on their own disks. aside is the name
// that the old data directory will get: its own, with a suffix.
func (l Layout) NewClone(dir, aside string) (*CloneLayout, error) {
	c := &CloneLayout{Layout: l, dir: dir, linked: l.LinkedDatabases(), placed: map[string]bool{l.DataDir: true},
		plan: plan{Aside: aside, Dirs: map[string]*exchange{}}}
	if err := l.createLike(dir, l.DataDir); err != nil {
		return nil, err
	}
	for _, name := range c.linked {
		x, err := c.addExchange(resolve(filepath.Join(l.DataDir, name)))
		if err == nil {
			err = os.Symlink(x.Staged, filepath.Join(dir, name))
		}
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

// createLike creates a directory with the attributes of another, as far as those let the server use it.
func (l Layout) createLike(dir, model string) error {
	attrs, err := filesys.ReadAttributes(model)
	if err != nil { // It is missing or damaged.
		attrs = filesys.Attributes{GID: l.User.GID}
	}
	if err != nil || l.User.CheckWritable(model) != nil {
		attrs.UID = l.User.UID
		attrs.Mode = attrs.Mode | 0o700
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return errors.Join(l.unlessUnprivileged(attrs.Apply(dir)), filesys.SyncDir(filepath.Dir(dir)))
}

// unlessUnprivileged drops the error of an agent that is not root, and so cannot reproduce another user's files.
func (l Layout) unlessUnprivileged(err error) error {
	if l.User.Credential == nil && errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// addExchange prepares to replace files in a directory outside the data directory.
func (c *CloneLayout) addExchange(dir string) (*exchange, error) {
	if x := c.plan.Dirs[dir]; x != nil {
		return x, nil
	}
	if err := c.checkDir(dir); err != nil {
		return nil, err
	}
	prefix := filepath.Join(dir, "witness")
	// A subdirectory would make DROP DATABASE fail.
	if slices.ContainsFunc(c.linked, func(name string) bool { return resolve(filepath.Join(c.DataDir, name)) == dir }) {
		mounted, err := filesys.MountPoints()
		if err == nil && !slices.Contains(mounted, dir) && unix.Access(filepath.Dir(dir), unix.W_OK) == nil {
			prefix = dir
		}
	}
	saved := prefix + strings.TrimPrefix(c.plan.Aside, c.DataDir)
	x := &exchange{Saved: saved, Staged: saved + datadir.CloningSuffix}
	c.plan.Dirs[dir] = x
	if err := c.writePlan(c.dir, c.plan); err != nil { // First, so that a crash leaves no unlisted directory.
		return nil, err
	}
	return x, errors.Join(c.createLike(x.Staged, dir), c.createLike(x.Saved, dir))
}

// Arrange gives a prepared backup the host's layout, attributes and own files, and syncs it. The old copy is unchanged.
func (c *CloneLayout) Arrange(ctx context.Context) error {
	for _, path := range listDir(c.dir) {
		var err error
		if target, isEngineFile := c.Locate(filepath.Base(path)); filesys.IsDir(path) {
			err = c.placeDatabase(ctx, path)
		} else if isEngineFile {
			err = c.placeFile(path, target)
		} else if backupFile.MatchString(filepath.Base(path)) {
			err = c.RemoveFiles([]string{path})
		}
		if err != nil {
			return fmt.Errorf("put the clone's files in their places: %w", err)
		}
	}
	old := c.dataFiles()
	for _, path := range c.logFiles() {
		old[path] = filepath.Base(path)
	}
	if err := c.keepHostFiles(old); err != nil {
		return fmt.Errorf("keep this host's own files: %w", err)
	}
	if err := c.planSaves(old); err != nil {
		return err
	}
	for dir, x := range c.plan.Dirs {
		if err := c.finishDir(ctx, dir, x.Staged); err != nil {
			return err
		}
	}
	return c.finishDir(ctx, c.DataDir, c.dir)
}

// placeDatabase places the files of one directory of the backup.
func (c *CloneLayout) placeDatabase(ctx context.Context, dir string) error {
	own := filepath.Join(c.DataDir, filepath.Base(dir))
	if err := c.placeRemoteTables(dir, own); err != nil {
		return err
	}
	for _, path := range listDir(dir) {
		var err error
		if isPlaceholder(path) { // It would later be taken for the result of a power loss.
			err = c.User.Do(func() error { return os.Remove(path) })
		} else {
			err = c.placeFile(path, filepath.Join(own, filepath.Base(path)))
		}
		if err = errors.Join(err, context.Cause(ctx)); err != nil {
			return err
		}
	}
	if isLink(own) {
		return os.Remove(dir) // keepHostFiles puts the link in its place.
	}
	return nil
}

// placeRemoteTables places the tables that have a DATA DIRECTORY. A table stays with its database if this host lacks
// that directory, or if a file that is not the old copy's has its name.
func (c *CloneLayout) placeRemoteTables(dir, own string) error {
	for _, link := range listDir(dir) {
		remote := readRemotePath(link)
		if remote == "" {
			continue
		}
		_ = c.User.Do(func() error { return os.Mkdir(filepath.Dir(remote), 0o770) }) // The result is checked next.
		var err error
		if c.checkDir(filepath.Dir(remote)) == nil &&
			(!filesys.Exists(remote) || readRemotePath(filepath.Join(own, filepath.Base(link))) == remote) {
			err = c.placeFile(strings.TrimSuffix(link, ".isl")+".ibd", remote)
		} else {
			err = c.User.Do(func() error { return os.Remove(link) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// placeFile moves a file of the backup so that it will be at target once the clone is installed.
func (c *CloneLayout) placeFile(path, target string) error {
	target = resolve(target)
	c.placed[target], c.placed[filepath.Dir(target)] = true, true
	staged := c.dir + strings.TrimPrefix(target, c.DataDir)
	if !c.isInside(target) {
		x, err := c.addExchange(filepath.Dir(target))
		if err != nil {
			return err
		}
		staged = filepath.Join(x.Staged, filepath.Base(target))
	}
	return c.User.Do(func() error {
		return errors.Join(moveFile(path, staged), os.Chmod(staged, cmp.Or(c.FileMode, 0o660)))
	})
}

// moveFile moves a file, also to another disk.
func moveFile(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	if err := os.Rename(from, to); !errors.Is(err, unix.EXDEV) {
		return err
	}
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o660)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err = errors.Join(err, target.Close()); err != nil {
		return err
	}
	return os.Remove(from)
}

// planSaves records the outside files that must make way: the old copy's, and any other with a new file's name.
func (c *CloneLayout) planSaves(old map[string]string) error {
	for _, name := range c.linked {
		if !c.belongsToHost(filepath.Join(c.DataDir, name), old) { // It only loses its link.
			maps.DeleteFunc(old, func(_, database string) bool { return database == name })
		}
	}
	for _, path := range slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(c.placed)) {
		if path = resolve(path); c.isInside(path) || !filesys.Exists(path) || filesys.IsDir(path) {
			continue
		}
		x, err := c.addExchange(filepath.Dir(path))
		if err != nil {
			return err
		}
		x.Old = append(x.Old, filepath.Base(path))
	}
	if len(c.plan.Dirs) == 0 {
		return nil
	}
	return c.writePlan(c.dir, c.plan)
}

// keepHostFiles hard-links everything into the clone that is not part of the old database: logs, certificates, option
// files, links and so on.
func (c *CloneLayout) keepHostFiles(old map[string]string) error {
	mounted, err := filesys.MountPoints()
	if err != nil {
		return err
	}
	parent, err := os.OpenRoot(filepath.Dir(c.DataDir))
	if err != nil {
		return err
	}
	defer parent.Close()
	from := filepath.Base(c.DataDir)
	err = fs.WalkDir(parent.FS(), from, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == from {
			return nil //nolint:nilerr // The old copy may be damaged. What cannot be read is saved with it.
		}
		rel := strings.TrimPrefix(name, from)
		target := filepath.Base(c.dir) + rel
		keep := c.belongsToHost(c.DataDir+rel, old)
		switch {
		case slices.Contains(mounted, filepath.Dir(c.DataDir+rel)), !keep && entry.IsDir():
			return fs.SkipDir
		case !keep, entry.Type() == fs.ModeSocket, filesys.Exists(c.dir + rel):
			return nil
		case entry.IsDir():
			return errors.Join(parent.Mkdir(target, 0o700), parent.Lchown(target, c.User.UID, c.User.GID))
		}
		if err := parent.Link(name, target); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		return c.unlessUnprivileged(copyEntry(parent, name, target))
	})
	// A directory that options name may have been lost with the old copy.
	for _, dir := range c.Dirs() {
		if dir = resolve(dir); err == nil && c.isInside(dir) {
			c.placed[dir] = true
			err = c.User.Do(func() error { return os.MkdirAll(c.dir+strings.TrimPrefix(dir, c.DataDir), 0o700) })
		}
	}
	return err
}

// copyEntry copies a file or link that cannot be hard-linked, because it is immutable or another user's.
func copyEntry(root *os.Root, from, to string) error {
	if destination, err := root.Readlink(from); err == nil {
		return root.Symlink(destination, to)
	}
	source, err := root.OpenFile(from, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := root.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}

// belongsToHost reports whether an entry of the old data directory remains valid with the clone.
func (c *CloneLayout) belongsToHost(path string, old map[string]string) bool {
	if isLink(path) && (c.placed[resolve(path)] || filesys.Exists(filepath.Join(c.dir, vacantFile))) {
		return true
	}
	if filepath.Dir(path) != c.DataDir {
		return old[path] == ""
	}
	_, isEngineFile := c.Locate(filepath.Base(path))
	// A directory that the primary lacks would bring a dropped database back.
	return old[path] == "" && !isEngineFile && !stateFile.MatchString(filepath.Base(path)) &&
		(c.placed[path] || !isDatabase(path))
}

// finishDir gives the entries of dir the attributes that they have in old, unless those would lock the server out.
func (c *CloneLayout) finishDir(ctx context.Context, old, dir string) error {
	if filesys.Exists(old) {
		err := filesys.CopyTreeAttributes(ctx, old, dir, func(rel string, info fs.FileInfo) bool {
			path := filepath.Join(old, rel)
			return info.Mode().Type() == fs.ModeSymlink || (stateFile.MatchString(rel) && !c.placed[path]) ||
				(c.placed[path] && c.User.CheckWritable(path) != nil)
		})
		if err = c.unlessUnprivileged(err); err != nil {
			return fmt.Errorf("keep the attributes of %s: %w", old, err)
		}
	}
	// The backup tools leave files such as table definitions unsynced, and the server never syncs files that it only
	// reads. A power loss would empty them.
	return datadir.SyncTree(dir)
}
