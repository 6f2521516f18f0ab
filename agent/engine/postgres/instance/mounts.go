//go:build linux

package instance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A data directory on its own disk looks empty or missing while that disk is unmounted. Treating it as a new host would
// clone onto the system disk and make the database seem lost. The agent therefore records the data's mount points
// outside the data directory whenever a server runs, and also consults fstab.

// LastPlace is the saved record of mount points.
type LastPlace struct {
	Mounts map[string]string `json:"mounts"` // mount points, by directory path
	// WAL is the target of pg_wal, for a clone after the data directory was emptied.
	WAL     string                        `json:"wal,omitempty"`
	Sockets map[string]filesys.Attributes `json:"sockets,omitempty"` // by directory path
}

// ReadPlace returns the record, which is empty if it is missing or damaged. CheckMounted reports damage.
func (in *Instance) ReadPlace() (place LastPlace) {
	text, _ := os.ReadFile(in.PlaceFile())
	if json.Unmarshal(text, &place) != nil {
		return LastPlace{}
	}
	return place
}

// LinkTarget returns the absolute target of a symbolic link, or "" for any other file.
func LinkTarget(link string) string {
	target, err := os.Readlink(link)
	if err != nil {
		return ""
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(link), target)
	}
	return filepath.Clean(target)
}

// PlaceFile returns the path of that record, or "" if the engine stores no state.
func (in *Instance) PlaceFile() string {
	if in.Cfg.StateFile == "" {
		return ""
	}
	return strings.TrimSuffix(in.Cfg.StateFile, filepath.Ext(in.Cfg.StateFile)) + agentfile.Place
}

// SaveMounts records the mount points of a running server's data.
func (in *Instance) SaveMounts() {
	name := in.PlaceFile()
	if name == "" {
		return
	}
	mounted, err := filesys.MountPoints()
	if err != nil {
		return
	}
	place := LastPlace{Mounts: map[string]string{}, WAL: LinkTarget(in.Path("pg_wal")), Sockets: in.ReadSocketDirs()}
	for _, dir := range in.DataDirs() {
		place.Mounts[dir] = filesys.MountOf(dir, mounted)
	}
	want, err := json.Marshal(place)
	if have, errRead := os.ReadFile(name); errRead == nil && string(have) == string(want) {
		return
	}
	if err == nil {
		err = filesys.Replace(name, want, true)
	}
	if err != nil {
		in.Log.Warn("could not record the data's mount points", slog.Any("error", err))
	}
}

// DataDirs returns the data directory and the targets of its tablespace and pg_wal links.
func (in *Instance) DataDirs() []string {
	dirs := []string{in.Cfg.DataDir}
	links, _ := filepath.Glob(filesys.GlobEscape(in.Path("pg_tblspc")) + "/*")
	for _, link := range append(links, in.Path("pg_wal")) {
		if target := LinkTarget(link); target != "" {
			dirs = append(dirs, target)
		}
	}
	return dirs
}

// CheckMounted returns an error if a file system that should hold data is not mounted.
func (in *Instance) CheckMounted() error {
	mounted, err := filesys.MountPoints()
	if err != nil {
		return err
	}
	var place LastPlace
	if text, err := os.ReadFile(in.PlaceFile()); err == nil && json.Unmarshal(text, &place) != nil {
		return fmt.Errorf("%w, or may be: the record of its mount points is damaged; check that all of the database's "+
			"file systems are mounted, then delete %s", ErrUnmounted, in.PlaceFile())
	}
	for dir, mount := range place.Mounts {
		if !slices.Contains(mounted, mount) && filesys.IsWithin(mount, dir) {
			return fmt.Errorf("%w: %s was on the file system at %s, which is not mounted; mount it or, if the data has "+
				"moved permanently, delete %s", ErrUnmounted, dir, mount, in.PlaceFile())
		}
	}
	for mount, file := range filesys.PromisedMounts("/etc/fstab", "/etc/systemd/system") {
		for _, dir := range in.DataDirs() {
			if !slices.Contains(mounted, mount) && filesys.IsWithin(mount, dir) {
				return fmt.Errorf("%w: %s belongs on the file system at %s (according to %s), which is not mounted; mount it",
					ErrUnmounted, dir, mount, file)
			}
		}
	}
	return nil
}

// CheckTablespaceMounts refuses a start while a tablespace is unmounted. WAL replay would recreate the missing files,
// and would not be repeated once the file system is back.
func (in *Instance) CheckTablespaceMounts() error {
	links, err := OwnTablespaces(in.Cfg.DataDir)
	if err != nil {
		return err
	}
	for _, target := range links {
		// Even an empty tablespace has a subdirectory for the version.
		if found, _ := filepath.Glob(filesys.GlobEscape(target) + "/PG_*"); len(found) > 0 {
			continue
		}
		if err := in.CheckMounted(); err != nil {
			return err
		}
	}
	return nil
}

// ErrUnmounted means that a file system with data is not mounted.
var ErrUnmounted = errors.New("the data's file system is missing")

// OwnTablespaces returns the links in a data directory, by oid.
func OwnTablespaces(dataDir string) (map[string]string, error) {
	dir := filepath.Join(dataDir, "pg_tblspc")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look for tablespaces: %w", err)
	}
	links := map[string]string{}
	for _, entry := range entries {
		if entry.Type()&fs.ModeSymlink == 0 {
			continue
		}
		target, err := os.Readlink(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, fmt.Errorf("look for tablespaces: %w", err)
		}
		links[entry.Name()] = target
	}
	return links, nil
}
