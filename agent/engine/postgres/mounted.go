//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/copies"
)

// A data directory on a disk of its own is an empty one, or none, while that disk is not mounted. It must not be taken
// for a new host's: a clone would go onto the system's disk, and the database would seem to be lost. So it is kept in
// mind outside of it on which mount points the data lay when a server last ran; and what fstab promises counts too.

// lastPlace is what is remembered.
type lastPlace struct {
	Mounts map[string]string `json:"mounts"` // of each directory of the data, by its path
}

// placeFile is where it is kept; "" if the engine keeps nothing.
func (e *Engine) placeFile() string {
	if e.cfg.StateFile == "" {
		return ""
	}
	return strings.TrimSuffix(e.cfg.StateFile, filepath.Ext(e.cfg.StateFile)) + ".place"
}

// rememberPlace keeps where the data of a running server lie.
func (e *Engine) rememberPlace() {
	name := e.placeFile()
	if name == "" {
		return
	}
	mounted, err := mountPoints()
	if err != nil {
		return
	}
	place := lastPlace{Mounts: map[string]string{}}
	for _, dir := range e.dataDirs() {
		place.Mounts[dir] = mountOf(dir, mounted)
	}
	want, err := json.Marshal(place)
	if have, errRead := os.ReadFile(name); errRead == nil && string(have) == string(want) {
		return
	}
	if err == nil {
		err = os.WriteFile(name+".draft", want, 0o600)
	}
	if err == nil {
		err = os.Rename(name+".draft", name)
	}
	if err != nil {
		e.log.Warn("could not record the data's mount points", slog.Any("error", err))
	}
}

// dataDirs are the directories in which the data lie: the data directory, and what links in it lead to.
func (e *Engine) dataDirs() []string {
	dirs := []string{e.cfg.DataDir}
	links, _ := filepath.Glob(copies.GlobEscape(e.path("pg_tblspc")) + "/*")
	for _, link := range append(links, e.path("pg_wal")) {
		if target, err := os.Readlink(link); err == nil && filepath.IsAbs(target) {
			dirs = append(dirs, target)
		}
	}
	return dirs
}

// unmounted says in a sentence if a file system is not mounted on which the data should lie.
func (e *Engine) unmounted() error {
	mounted, err := mountPoints()
	if err != nil {
		return err
	}
	var place lastPlace
	if text, err := os.ReadFile(e.placeFile()); err == nil {
		_ = json.Unmarshal(text, &place) // Broken by hand: as good as none.
	}
	for dir, mount := range place.Mounts {
		if !slices.Contains(mounted, mount) && liesIn(mount, dir) {
			return fmt.Errorf("%w: %s lay on the file system at %s, which is not mounted; mount it, or, if the data are to "+
				"be elsewhere from now on, delete %s", errUnmounted, dir, mount, e.placeFile())
		}
	}
	for mount, file := range promisedMounts("/etc/fstab", "/etc/systemd/system") {
		for _, dir := range e.dataDirs() {
			if !slices.Contains(mounted, mount) && liesIn(mount, dir) {
				return fmt.Errorf("%w: %s is to be on the file system at %s, as %s says, which is not mounted; mount it",
					errUnmounted, dir, mount, file)
			}
		}
	}
	return nil
}

// spacesThere refuses a start without the file system of a tablespace. PostgreSQL would make what it misses anew while
// it replays its log, and never replay that again when the file system is back.
func (e *Engine) spacesThere() error {
	links, err := ownTablespaces(e.cfg.DataDir)
	if err != nil {
		return err
	}
	for _, target := range links {
		// Each has a directory with the version's name, also one without a table.
		if found, _ := filepath.Glob(copies.GlobEscape(target) + "/PG_*"); len(found) > 0 {
			continue
		}
		if err := e.unmounted(); err != nil {
			return err
		}
	}
	return nil
}

var errUnmounted = errors.New("the data's file system is missing")

// mountPoints are those of all mounted file systems, as the kernel tells them.
func mountPoints() ([]string, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("list mounted file systems: %w", err)
	}
	var found []string
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 4 {
			found = append(found, unescapeMount(fields[4]))
		}
	}
	return found, nil
}

// unescapeMount undoes how blanks are written in fstab and by the kernel.
func unescapeMount(name string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(name)
}

// mountOf is the mount point below which a directory lies.
func mountOf(dir string, mounted []string) string {
	best := "/"
	for _, mount := range mounted {
		if liesIn(mount, dir) && len(mount) > len(best) {
			best = mount
		}
	}
	return best
}

// promisedMounts are the mount points that are to be there after the machine's start, each with the file that says so.
func promisedMounts(fstab, units string) map[string]string {
	found := map[string]string{}
	text, _ := os.ReadFile(fstab) // A machine may have none.
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 2 && strings.HasPrefix(fields[1], "/") {
			found[unescapeMount(fields[1])] = fstab
		}
	}
	files, _ := filepath.Glob(units + "/*.mount")
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			if where, ok := strings.CutPrefix(strings.TrimSpace(line), "Where="); ok {
				found[where] = file
			}
		}
	}
	return found
}
