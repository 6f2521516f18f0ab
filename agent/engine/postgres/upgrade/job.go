//go:build linux

package upgrade

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// job is one upgrade of one instance. It holds nothing that a restarted agent could not derive from the record.
type job struct {
	instance.UpgradeRecord
	old, next *instance.Instance
}

func newJob(old *instance.Instance, r instance.UpgradeRecord) *job {
	next := &instance.Instance{Cfg: r.Relocate(old.Cfg), User: old.User, Log: old.Log}
	return &job{UpgradeRecord: r, old: old, next: next}
}

// planJob plans the upgrade of an instance's data.
func planJob(configured instance.Config, old *instance.Instance, to int) (*job, error) {
	from := instance.MajorOf(old.Major())
	if from == 0 {
		return nil, fmt.Errorf("%w in %s", engine.ErrNoData, old.Cfg.DataDir)
	}
	if to <= from {
		return nil, fmt.Errorf("the data is from PostgreSQL %d; choose a later version than that", from)
	}
	return planPaths(configured, old, from, to)
}

// planPaths chooses the new version's paths and checks that they are free, so that a revert may delete what is there.
func planPaths(configured instance.Config, old *instance.Instance, from, to int) (*job, error) {
	j := newJob(old, instance.UpgradeRecord{
		DataDir: chooseDataDir(configured, old, to), From: from, To: to, Configured: filepath.Clean(configured.DataDir),
	})
	if j.movesConfig() && filesys.Exists(configDir(j.next)) {
		return nil, fmt.Errorf("%s exists; if it is the empty cluster that the package created, remove it with "+
			"pg_dropcluster --stop %d %s", configDir(j.next), to, filepath.Base(configDir(j.next)))
	}
	if empty, _ := filesys.EmptyDir(j.DataDir); !empty && j.DataDir != old.Cfg.DataDir {
		return nil, fmt.Errorf("%s is needed for the new version, but is not empty; move it away", j.DataDir)
	}
	if filesys.Exists(j.savedDir()) {
		return nil, fmt.Errorf("%s is left from an earlier upgrade; delete it with witness-agent cleanup-upgrade, or "+
			"move it away", j.savedDir())
	}
	return j, runAll(j.findBinaries, j.checkLayout)
}

// chooseDataDir returns the new version's directory of a versioned layout. The data keeps its path if that directory is
// on another file system, or if a symbolic link or an unversioned configuration would still name the old path.
func chooseDataDir(configured instance.Config, old *instance.Instance, to int) string {
	version := strconv.Itoa(to)
	current := old.Cfg.DataDir
	next := instance.DirOfVersion(current, version)
	if next != instance.DirOfVersion(filepath.Clean(configured.DataDir), version) || deviceOf(next) != deviceOf(current) ||
		configDir(old) == instance.DirOfVersion(configDir(old), version) {
		return current
	}
	return next
}

// deviceOf returns the file system on which a path is, or would be created.
func deviceOf(path string) uint64 {
	var stat unix.Stat_t
	for unix.Stat(path, &stat) != nil && path != "/" {
		path = filepath.Dir(path)
	}
	return stat.Dev
}

func (j *job) findBinaries() (err error) {
	j.next.Cfg.BinDir, err = instance.FindBinDirOf(j.old.Cfg.BinDir, j.To)
	return err
}

// checkLayout refuses a data directory that cannot be renamed.
func (j *job) checkLayout() error {
	dir := j.old.Cfg.DataDir
	if deviceOf(dir) != deviceOf(filepath.Dir(dir)) {
		return fmt.Errorf("data_dir (%s) is a mount point, so it cannot be replaced; move the data to a subdirectory", dir)
	}
	for _, link := range append(glob(dir, "pg_tblspc/*"), j.old.Path("pg_wal")) {
		target, err := os.Readlink(link)
		if err != nil && filepath.Base(link) == "pg_wal" && deviceOf(link) == deviceOf(dir) {
			continue
		}
		if !filepath.IsAbs(target) || filesys.IsWithin(dir, target) {
			return fmt.Errorf("%s would not survive a move of the data directory; make it a symbolic link to an absolute "+
				"path outside that directory", link)
		}
	}
	return nil
}

// savedDir holds the old cluster from the beginning of the upgrade.
func (j *job) savedDir() string { return j.DataDir + instance.BeforeUpgradeSuffix }

// workDir holds the new cluster until the commit, and the configuration of pg_upgrade's servers.
func (j *job) workDir() string { return j.DataDir + ".upgrading" }

func (j *job) workPath(name string) string { return filepath.Join(j.workDir(), name) }

func (j *job) stagingDir() string { return j.workPath(strconv.Itoa(j.To)) }

func configDir(in *instance.Instance) string { return filepath.Dir(in.AdminFile()) }

// movesConfig reports whether each version has a configuration directory outside its data, as on Debian.
func (j *job) movesConfig() bool {
	return configDir(j.old) != configDir(j.next) && !filesys.IsWithin(j.old.Cfg.DataDir, j.old.AdminFile())
}

// asOwner returns a step that runs as the server's user, whose symbolic links must not redirect a root agent.
func (j *job) asOwner(step func() error) func() error {
	return func() error { return j.old.User.Do(step) }
}

// parentDirs returns the directories in which the new version's directories are created.
func (j *job) parentDirs() []string {
	if j.movesConfig() {
		return []string{filepath.Dir(j.DataDir), filepath.Dir(configDir(j.next))}
	}
	return []string{filepath.Dir(j.DataDir)}
}

// makeDirs creates the new version's parent directories, and checks access to all that the upgrade changes.
func (j *job) makeDirs() error {
	dirs := append(j.parentDirs(), filepath.Dir(j.old.Cfg.DataDir))
	if j.movesConfig() {
		dirs = append(dirs, configDir(j.old))
	}
	return j.old.User.Do(func() error {
		for _, dir := range dirs {
			err := makeDir(dir, 0o755)
			if err == nil {
				err = unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS)
			}
			if err != nil {
				return fmt.Errorf("user %s must be able to write to %s: %w", j.old.User.Name, dir, err)
			}
		}
		return nil
	})
}

func (j *job) saveRecord(phase instance.UpgradePhase) error {
	j.Phase = phase
	if err := j.next.Beside().WriteBeside(j.Suffix(), j.UpgradeRecord); err != nil {
		return err
	}
	j.old.Log.Info("major upgrade", slog.String("phase", string(phase)), slog.Int("version", j.To),
		slog.String("data_dir", j.DataDir))
	return nil
}
