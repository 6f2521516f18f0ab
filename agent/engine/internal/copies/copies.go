//go:build linux

package copies

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/internal/safefile"
)

// Place is where a database's data lie, and what lies beside them.
type Place struct {
	Dir  string // the data directory
	User owner.User
}

// divergedInfix follows the data directory's name in that of one that was replaced.
const divergedInfix = ".diverged-"

// Resolve follows links: a server's processes are recognized by the data directory's true name. The directory itself
// need not be there.
func Resolve(dir string) (string, error) {
	target, err := filepath.EvalSymlinks(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return target, err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(dir))
	if err != nil {
		return "", fmt.Errorf("its parent must exist: %w", err)
	}
	return filepath.Join(parent, filepath.Base(dir)), nil
}

// Stamp is the time, for names that sort by it.
func Stamp() string { return now().UTC().Format("20060102T150405.000Z") }

// AsideName is a name for a replaced directory that none has: two may be replaced within a second.
func (p Place) AsideName() string {
	name := p.Dir + divergedInfix + Stamp()
	for {
		if _, err := os.Lstat(name); err != nil {
			return name
		}
		name += "x"
	}
}

// Kept are the directories that earlier rejoins have set aside, oldest first: their names sort by age.
func (p Place) Kept() ([]string, error) {
	found, err := filepath.Glob(GlobEscape(p.Dir+divergedInfix) + "*")
	if err != nil {
		return nil, fmt.Errorf("list replaced data directories: %w", err)
	}
	slices.Sort(found)
	return found, nil
}

// GlobEscape is a name as a pattern that only it fits.
func GlobEscape(name string) string {
	return strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `\`, `\\`).Replace(name)
}

// Rename moves a directory durably. Unlike os.Rename, the system call lets it take an empty one's place.
func Rename(from, to string) error {
	err := unix.Rename(from, to)
	if errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EXDEV) {
		return fmt.Errorf("move %s: it is a mount point; set data_dir to a directory below it: %w", from, err)
	}
	if err != nil {
		return fmt.Errorf("move %s to %s: %w", from, to, err)
	}
	return safefile.SyncDir(filepath.Dir(to))
}

// MountPoint says whether a directory is one: nothing can take its place.
func MountPoint(name string) (bool, error) {
	var own, above unix.Stat_t
	if err := unix.Stat(name, &own); errors.Is(err, unix.ENOENT) {
		return false, nil
	} else if err != nil {
		return false, &fs.PathError{Op: "look at", Path: name, Err: err}
	}
	if err := unix.Stat(filepath.Dir(name), &above); err != nil {
		return false, &fs.PathError{Op: "look at", Path: filepath.Dir(name), Err: err}
	}
	return own.Dev != above.Dev, nil
}

// WriteBeside replaces a file beside the data directory. The directory above may be the instance's owner's: as in the
// data directory, no link there may lead a root agent to write elsewhere.
func (p Place) WriteBeside(suffix string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	files, err := owner.Open(filepath.Dir(p.Dir), p.User)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Write(filepath.Base(p.Dir)+suffix, append(text, '\n'), 0o600, true)
}

// AppendBeside adds a line to a file beside the data directory.
func (p Place) AppendBeside(suffix, line string) error {
	f, err := os.OpenFile(p.Dir+suffix, os.O_CREATE|os.O_APPEND|os.O_WRONLY|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Chown(p.User.UID, p.User.GID), f.Close())
}
