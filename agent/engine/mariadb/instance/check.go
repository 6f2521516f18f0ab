//go:build linux

package instance

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// ErrMountMoves means that a clone is possible, but would lack a disk that the database does not need.
var ErrMountMoves = errors.New("a clone would move it away with the old directory; mount it elsewhere and link to it")

// CheckReplaceable fails unless a clone could be put in the database's place.
func (l Layout) CheckReplaceable() error {
	mounted, err := filesys.MountPoints()
	if err != nil {
		return err
	}
	if err := l.checkMounts(mounted, filesys.PromisedMounts("/etc/fstab", systemd.OverrideDir)); err != nil {
		return err
	}
	if err := unix.Access(filepath.Dir(l.DataDir), unix.W_OK); err != nil {
		return fmt.Errorf("the agent cannot create a clone in %s: %w", filepath.Dir(l.DataDir), err)
	}
	dirs := l.Dirs()
	for _, name := range l.LinkedDatabases() {
		dirs = append(dirs, filepath.Join(l.DataDir, name))
	}
	for _, dir := range dirs {
		if dir = resolve(dir); !l.isInside(dir) {
			if err := l.checkDir(dir); err != nil {
				return err
			}
		}
	}
	if i := slices.IndexFunc(mounted, l.isInside); i >= 0 {
		return fmt.Errorf("%s is a mount point inside data_dir: %w", mounted[i], ErrMountMoves)
	}
	return nil
}

// textLogOption matches the options that name a log which the server never reads.
var textLogOption = regexp.MustCompile(`^(log_error|(general_log|slow_query_log|log_slow_query)_file)$`)

// needsDisk reports whether the server has files below a mount point, or is about to get them. After a reboot, the old
// ones would cover those of a clone.
func (l Layout) needsDisk(mount string) bool {
	paths := slices.AppendSeq(append(l.Dirs(), l.logFiles()...), maps.Keys(l.dataFiles()))
	for name, value := range l.Options {
		if textLogOption.MatchString(name) {
			continue
		}
		if path := joinPath(l.DataDir, strings.TrimPrefix(value, "FILE:")); path != mount || !filesys.IsDir(path) {
			paths = append(paths, path)
		}
	}
	return IsVacant(l.DataDir) || slices.ContainsFunc(paths, func(path string) bool {
		return !isPlaceholder(path) && filesys.IsWithin(mount, resolve(path))
	})
}

func (l Layout) checkDir(dir string) error {
	if err := l.User.CheckWritable(dir); err != nil {
		return fmt.Errorf("%w; mount its disk, or create it for that user", err)
	}
	return nil
}

// checkMounts refuses a needed disk that would leave with the old data directory, and one that is missing.
func (l Layout) checkMounts(mounted []string, promised map[string]string) error {
	for _, mount := range mounted {
		if mount == l.DataDir {
			return fmt.Errorf("data_dir (%s) is a mount point, so a clone cannot replace it; set data_dir to a "+
				"subdirectory", mount)
		}
		if l.isInside(mount) && l.needsDisk(mount) {
			return fmt.Errorf("%s is a mount point inside data_dir, which a clone cannot keep; mount it elsewhere "+
				"and link to it", mount)
		}
	}
	paths := append(l.Dirs(), listDir(l.DataDir)...)
	for _, name := range slices.Sorted(maps.Keys(promised)) {
		mount := filepath.Clean(name)
		if mount == "/" || slices.Contains(mounted, mount) {
			continue
		}
		if mount = resolve(mount); !slices.Contains(mounted, mount) &&
			slices.ContainsFunc(paths, func(path string) bool { return filesys.IsWithin(mount, resolve(path)) }) {
			return fmt.Errorf("%s is not mounted, although %s lists it; mount it", mount, promised[name])
		}
	}
	return nil
}

// CheckReadable fails unless a backup that runs as reader could open all its files and directories.
func (l Layout) CheckReadable(reader dbuser.User) error {
	paths := append(l.scannedDirs(), slices.Sorted(maps.Keys(l.dataFiles()))...)
	return reader.Do(func() error {
		for _, path := range paths {
			err := unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK, unix.AT_EACCESS)
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return fmt.Errorf("mariadb-backup cannot read %s: %w; give it to user %s, or move it away", path, err,
					l.User.Name)
			}
		}
		return nil
	})
}

// scannedDirs returns the directories that a backup takes for databases.
func (l Layout) scannedDirs() []string {
	ignored := append(strings.Split(l.Options["ignore_db_dirs"], ","), "lost+found")
	return slices.DeleteFunc(listDir(l.DataDir), func(path string) bool {
		return !filesys.IsDir(path) || slices.Contains(ignored, filepath.Base(path))
	})
}

// CheckHiddenDirs fails if a backup would contain a placeholder in a hidden directory, such as .cache where the data
// directory is the user's home. Recent releases of mbstream reject that name.
func (l Layout) CheckHiddenDirs() error {
	for _, dir := range l.scannedDirs() {
		if strings.HasPrefix(filepath.Base(dir), ".") && !hasFiles(dir) {
			return fmt.Errorf("mbstream may reject a backup with the hidden directory %s; create any file in it, or "+
				"remove it", dir)
		}
	}
	return nil
}

// Measure returns a lower bound of a backup's size in bytes, so that no clone is refused that would fit. parts has the
// shares of the given databases and of the top-level files.
func (l Layout) Measure(databases []string) (total int64, parts map[string]int64) {
	parts = map[string]int64{}
	for path, name := range l.dataFiles() {
		if redoFile.MatchString(name) || ariaFile.MatchString(name) {
			continue
		}
		size := allocatedSize(path)
		if total += size; name == filepath.Base(path) || slices.Contains(databases, name) {
			parts[name] += size
		}
	}
	return total, parts
}

func allocatedSize(path string) int64 {
	var stat unix.Stat_t
	_ = unix.Stat(path, &stat) // A file that was just deleted counts as 0.
	return min(stat.Size, stat.Blocks*512)
}

// SpaceNeeds returns the bytes, by directory, that a clone needs. The arguments are the primary's result of Measure.
func (l Layout) SpaceNeeds(total int64, parts map[string]int64) map[string]int64 {
	needs := map[string]int64{}
	linked := l.LinkedDatabases()
	for name, size := range parts {
		path, isEngineFile := l.Locate(name)
		switch path = resolve(path); {
		case slices.Contains(linked, name):
			needs[path] += size + size/10
			total -= size
		case isEngineFile && !l.isInside(path): // It is unpacked beside the data directory first.
			needs[filepath.Dir(path)] += size
		}
	}
	if redo, _ := l.Locate("ib_logfile0"); !l.isInside(resolve(redo)) {
		needs[filepath.Dir(resolve(redo))] += allocatedSize(redo)
	}
	needs[filepath.Dir(l.DataDir)] += total + datadir.Headroom(total)
	return needs
}
