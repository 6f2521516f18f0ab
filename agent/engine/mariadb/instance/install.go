//go:build linux

package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// planFile holds a plan: first in the clone, and once that is installed, in the saved data directory.
const planFile = "witness-layout.json"

// plan lists what a clone replaces outside the data directory. It is a stored format.
type plan struct {
	Aside string               `json:"aside"` // where the old data directory is saved
	Dirs  map[string]*exchange `json:"dirs"`
}

// exchange replaces files in one directory, by way of two others on the same disk.
type exchange struct {
	Staged string   `json:"staged"` // holds the new files
	Saved  string   `json:"saved"`  // receives the old ones
	Old    []string `json:"old"`
}

func (l Layout) writePlan(dir string, p plan) error {
	text, _ := json.Marshal(p) // Strings can always be encoded.
	files, err := dbuser.Open(dir, l.User)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Write(planFile, text, 0o600, true)
}

func readPlan(dir string) (p plan, err error) {
	text, err := os.ReadFile(filepath.Join(dir, planFile))
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return plan{}, fmt.Errorf("read %s in %s: %w", planFile, dir, err)
	}
	return p, nil
}

// Install exchanges the files outside the data directory for those of a clone, and returns where old ones were saved.
// Call it after the old data directory has moved away, and before the clone takes its name. It may be repeated.
func (l Layout) Install(clone string) (saved []string, err error) {
	p, err := readPlan(clone)
	if err != nil || len(p.Dirs) == 0 {
		return nil, err
	}
	// The database's user can edit the plan.
	if suffix, found := strings.CutPrefix(p.Aside, l.DataDir+"."); !found || strings.Contains(suffix, "/") ||
		isLink(p.Aside) {
		return nil, fmt.Errorf("%s in %s names %s, which is no saved data directory", planFile, clone, p.Aside)
	}
	for dir, x := range p.Dirs {
		if err := l.User.Do(func() error { return x.run(dir) }); err != nil {
			return nil, fmt.Errorf("replace the files in %s: %w", dir, err)
		}
	}
	// A damaged copy may be closed to that user, and then no server can follow its links either.
	if err := l.User.Do(p.redirectLinks); err != nil && !errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	if filesys.Exists(p.Aside) {
		err = datadir.Rename(filepath.Join(clone, planFile), filepath.Join(p.Aside, planFile))
	} else {
		err = os.Remove(filepath.Join(clone, planFile))
	}
	if err = errors.Join(err, filesys.SyncDir(clone)); err != nil {
		return nil, err
	}
	for _, x := range p.Dirs {
		_ = unix.Rmdir(x.Staged) // An empty directory does no harm.
		if unix.Rmdir(x.Saved) != nil {
			saved = append(saved, x.Saved)
		}
	}
	slices.Sort(saved)
	return saved, nil
}

// run fails if its directories are missing, as on an unmounted disk.
func (x exchange) run(dir string) error {
	for _, name := range x.Old {
		if filesys.Exists(filepath.Join(x.Saved, name)) {
			continue // After a crash, the file in dir may already be the new one.
		}
		err := os.Rename(filepath.Join(dir, name), filepath.Join(x.Saved, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := filesys.SyncDir(x.Saved); err != nil {
		return err
	}
	return moveEntries(x.Staged, dir)
}

func moveEntries(from, to string) error {
	entries, err := os.ReadDir(from)
	for _, entry := range entries {
		if err := os.Rename(filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())); err != nil {
			return err
		}
	}
	return errors.Join(err, filesys.SyncDir(to))
}

// redirectLinks points the saved data directory's links at the saved files, instead of the clone's.
func (p plan) redirectLinks() error {
	for _, link := range listDir(p.Aside) {
		target := resolve(link)
		saved := ""
		if x := p.Dirs[target]; x != nil && len(x.Old) > 0 {
			saved = x.Saved
		} else if x := p.Dirs[filepath.Dir(target)]; x != nil && slices.Contains(x.Old, filepath.Base(target)) {
			saved = filepath.Join(x.Saved, filepath.Base(target))
		}
		if saved != "" && isLink(link) {
			if err := errors.Join(os.Remove(link), os.Symlink(saved, link)); err != nil {
				return err
			}
		}
	}
	return nil
}

// ExternalLogs returns the files of binlog and relay log that are outside the data directory.
func (l Layout) ExternalLogs() (paths []string) {
	for _, path := range l.logFiles() {
		if path = resolve(path); !l.isInside(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// Remove deletes an unused clone or a saved data directory, with its parts on other disks.
func (l Layout) Remove(dir string) error {
	p, _ := readPlan(dir) // Without a plan, those parts stay.
	for _, x := range p.Dirs {
		files := listDir(x.Staged)
		if dir == p.Aside {
			files = listDir(x.Saved)
		}
		if err := l.RemoveFiles(files); err != nil {
			return err
		}
		// Either may be gone, or hold the old copy's files.
		_ = unix.Rmdir(x.Staged)
		_ = unix.Rmdir(x.Saved)
	}
	return os.RemoveAll(dir)
}

// RemoveFiles deletes files as the database's user.
func (l Layout) RemoveFiles(paths []string) error {
	return l.User.Do(func() error {
		for _, path := range paths {
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}

// Vacate moves a stopped database to aside, and leaves the rest of the layout for a clone. It returns where the files
// from other disks went.
func (l Layout) Vacate(ctx context.Context, aside string) (saved []string, err error) {
	dir := aside + datadir.CloningSuffix
	c, err := l.NewClone(dir, aside)
	if err == nil {
		err = l.User.Do(func() error { return os.WriteFile(filepath.Join(dir, vacantFile), nil, 0o600) })
	}
	if err == nil {
		err = c.Arrange(ctx)
	}
	if err == nil {
		err = datadir.Rename(l.DataDir, aside)
	}
	if err != nil {
		return nil, errors.Join(err, l.Remove(dir))
	}
	saved, err = l.Install(dir)
	if err = errors.Join(err, datadir.Rename(dir, l.DataDir)); err != nil {
		return nil, errors.Join(err, l.restore(c.plan))
	}
	return saved, nil
}

// UndoVacate brings the database back from aside.
func (l Layout) UndoVacate(aside string) error {
	p, err := readPlan(aside)
	if err != nil {
		return err
	}
	if !IsVacant(l.DataDir) {
		return fmt.Errorf("%s is in use again, so the earlier database stays in %s", l.DataDir, aside)
	}
	p.Aside = aside
	return l.restore(p)
}

func (l Layout) restore(p plan) (err error) {
	for dir, x := range p.Dirs {
		if filesys.Exists(x.Saved) {
			err = errors.Join(err, l.User.Do(func() error { return moveEntries(x.Saved, dir) }), unix.Rmdir(x.Saved))
		}
	}
	for _, path := range listDir(l.DataDir) {
		if isLink(path) { // It has the target from before redirectLinks.
			err = errors.Join(err, os.Rename(path, filepath.Join(p.Aside, filepath.Base(path))))
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(l.Remove(l.DataDir), os.RemoveAll(filepath.Join(p.Aside, planFile)),
		datadir.Rename(p.Aside, l.DataDir))
}
