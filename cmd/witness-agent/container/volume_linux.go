package container

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// dataDirName is the data's place in a volume that is mounted on the official data directory. No MariaDB database has a
// directory with a dot.
const dataDirName = "db.data"

// volume is the file system that outlives the container.
type volume struct {
	root    string // the mount point
	dataDir string
}

// findVolume returns the volume under the official image's data directory. If that is the mount point itself, the data
// goes into a subdirectory, because a clone is written beside the data and then renamed.
func findVolume(official string) (volume, error) {
	official = filepath.Clean(official)
	var container unix.Stat_t
	if err := unix.Stat("/", &container); err != nil {
		return volume{}, fmt.Errorf("find the volume: %w", err)
	}
	for dir := official; dir != "/" && dir != "."; dir = filepath.Dir(dir) {
		var own, above unix.Stat_t
		if unix.Stat(dir, &own) != nil || unix.Stat(filepath.Dir(dir), &above) != nil || own.Dev == container.Dev {
			continue
		}
		var x unix.Statx_t // A volume within another may be on the same device.
		isRoot := unix.Statx(unix.AT_FDCWD, dir, 0, 0, &x) == nil && x.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
		switch {
		case !isRoot && own.Dev == above.Dev:
		case isAnonymous(dir):
			return volume{}, fmt.Errorf("%s is an anonymous volume, which the next container would not get: mount a named "+
				"volume or a directory exactly there", dir)
		case dir == official:
			return volume{dir, filepath.Join(dir, dataDirName)}, nil
		default:
			return volume{dir, official}, nil
		}
	}
	return volume{}, fmt.Errorf("%s is not on a volume, so the database would be lost with the container: mount one there",
		official)
}

// isAnonymous recognizes a volume that Docker or Podman has created for the image, by its random name. It does not use
// procfs, which gives up the whole table for one odd mount.
func isAnonymous(mountPoint string) bool {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // Without it, the volume is accepted.
	return regexp.MustCompile(`/[0-9a-f]{64}/_data ` + regexp.QuoteMeta(mountPoint) + " ").Match(mounts)
}

// findOtherDatabase returns a data directory elsewhere in the volume, such as that of another version's image, or "".
func (v volume) findOtherDatabase(marker string) string {
	for _, depth := range []string{"", "*/", "*/*/"} {
		found, _ := fs.Glob(os.DirFS(v.root), depth+marker) // The pattern is valid.
		for _, path := range found {
			if !strings.Contains(path, initializingSuffix+"/") {
				return filepath.Dir(filepath.Join(v.root, path))
			}
		}
	}
	return ""
}

func (v volume) agentPath(name string) string {
	return filepath.Join(v.root, agentfile.ContainerDir, name)
}

// arrange lets the database's user create directories beside the data. The volume itself belongs to root and is
// sticky, so that this user cannot replace the agent's files.
func (v volume) arrange(img image, log io.Writer) error {
	user, err := lookupUser(img.userName())
	if err != nil {
		return err
	}
	if err := v.moveDataDown(img.dataMarker(), user, log); err != nil {
		return fmt.Errorf("move the database from %s to %s: %w", v.root, v.dataDir, err)
	}
	err = errors.Join(os.Chown(v.root, 0, int(user.Gid)), os.Chmod(v.root, os.ModeSticky|0o775),
		filesys.MkdirAll(v.agentPath("")))
	for dir := filepath.Dir(v.dataDir); dir != v.root && err == nil; dir = filepath.Dir(dir) {
		err = makeDir(dir, user)
	}
	if err != nil {
		return fmt.Errorf("prepare the volume at %s: %w", v.root, err)
	}
	return nil
}

// moveDataDown takes over a volume of the official image. The marker moves last, so an interrupted move resumes.
func (v volume) moveDataDown(marker string, user *syscall.Credential, log io.Writer) error {
	if v.dataDir != filepath.Join(v.root, dataDirName) || !filesys.MayExist(filepath.Join(v.root, marker)) {
		return nil
	}
	if filesys.MayExist(filepath.Join(v.dataDir, marker)) {
		return errors.New("both hold a database; move the one that is not needed out of the volume")
	}
	printLine(log, "moving the existing database into %s", v.dataDir)
	entries, err := os.ReadDir(v.root)
	if err := errors.Join(err, makeDir(v.dataDir, user)); err != nil {
		return err
	}
	move := func(name string) error {
		return unix.Renameat2(unix.AT_FDCWD, filepath.Join(v.root, name), unix.AT_FDCWD, filepath.Join(v.dataDir, name),
			unix.RENAME_NOREPLACE)
	}
	for _, e := range entries {
		if slices.Contains([]string{marker, dataDirName, agentfile.ContainerDir, "lost+found"}, e.Name()) {
			continue
		}
		if err := move(e.Name()); err != nil {
			return fmt.Errorf("%s: %w", e.Name(), err)
		}
	}
	if err := errors.Join(filesys.SyncDir(v.dataDir), filesys.SyncDir(v.root)); err != nil {
		return err
	}
	return errors.Join(move(marker), filesys.SyncDir(v.dataDir), filesys.SyncDir(v.root))
}

// makeDir creates a directory for a user, or gives it an existing one.
func makeDir(dir string, user *syscall.Credential) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.Lchown(dir, int(user.Uid), int(user.Gid))
}
