//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// tablespace is a tablespace outside the primary's data directory. pg_basebackup would write to the same path here,
// which the replaced directory, or a primary on the same machine, may still use. It is therefore copied to a sibling
// path, and gets its former path here, or else the primary's, only if that is free. A data directory owns the targets
// of its pg_tblspc links; these are renamed and deleted together with it.
type tablespace struct {
	oid    string
	name   string
	source string // its path at the primary
	size   int64  // bytes; negative if unknown
	base   string // its preferred path on this host
	former string // its path on this host until now, if any
}

// copiedSuffix marks a tablespace whose preferred path was taken.
const copiedSuffix = ".witness-"

// ownSuffixes returns the suffixes that the agent appends to tablespace paths.
func ownSuffixes() *regexp.Regexp {
	return regexp.MustCompile(`(\.witness-[0-9]{8}T[0-9.]+Zx*|\.cloning)+$`)
}

// workDir returns where pg_basebackup writes the tablespace. Any existing content is left over from an earlier clone.
func (t tablespace) workDir() string { return t.base + instance.CloningSuffix }

// primaryTablespaces lists the primary's tablespaces, except in-place ones, which are part of the data directory.
func (f *follower) primaryTablespaces(ctx context.Context, ask sqlconn.QueryFunc) ([]tablespace, error) {
	rows, err := ask(ctx, `select oid, spcname, pg_tablespace_location(oid),
		case when has_tablespace_privilege(oid, 'create') or pg_has_role('pg_read_all_stats', 'usage')
			then pg_tablespace_size(oid) else -1 end
		from pg_tablespace where pg_tablespace_location(oid) like '/%' order by oid`)
	if err != nil {
		return nil, fmt.Errorf("ask %s for its tablespaces: %w", f.peer.Host, err)
	}
	var own map[string]string
	if _, unrelated := f.own.FromSetup(); !unrelated {
		own, _ = instance.OwnTablespaces(f.formerDir()) // A damaged copy gets the primary's paths.
	}
	var found []tablespace
	for _, row := range rows {
		size, err := strconv.ParseInt(row.Text(3), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("ask %s for its tablespaces: %w", f.peer.Host, err)
		}
		t := tablespace{oid: row.Text(0), name: row.Text(1), source: row.Text(2), size: size}
		if path := own[t.oid]; filepath.IsAbs(path) && filesys.Exists(path) {
			t.former = path
		}
		t.base = ownSuffixes().ReplaceAllString(filepath.Clean(cmp.Or(t.former, t.source)), "")
		if mount, _ := datadir.IsMountPoint(t.base); mount && t.base != filepath.Clean(t.source) {
			t.base = filepath.Join(t.base, t.oid) // A sibling would be on another disk.
		}
		found = append(found, t)
	}
	return found, nil
}

// sameTablespaces returns errNoRewind if this host lacks one of the primary's tablespaces. pg_rewind would link it to
// the primary's path, whatever is there.
func (f *follower) sameTablespaces(ctx context.Context, ask sqlconn.QueryFunc) error {
	theirs, err := f.primaryTablespaces(ctx, ask)
	if err != nil {
		return err
	}
	own, err := instance.OwnTablespaces(f.cfg.DataDir)
	if err != nil {
		return err
	}
	for _, t := range theirs {
		if own[t.oid] == "" {
			return fmt.Errorf("%w: tablespace %s has since been created on the primary, and pg_rewind would not know where "+
				"to put it", errNoRewind, t.name)
		}
	}
	return nil
}

// prepare makes an empty directory for a clone of the tablespace.
func (t tablespace) prepare(user dbuser.User) error {
	report := func(err error) error {
		return fmt.Errorf("create a directory for tablespace %s (%s on the primary): %w; %s must exist on this host and "+
			"be writable by the agent", t.name, t.source, err, filepath.Dir(t.base))
	}
	mount, err := datadir.IsMountPoint(t.base)
	if err != nil {
		return report(err)
	}
	if mount {
		return fmt.Errorf("tablespace %s is at %s, which is a mount point on this host, so its clone cannot be created "+
			"next to it on the same disk; move the tablespace to a subdirectory", t.name,
			t.base)
	}
	if err := os.RemoveAll(t.workDir()); err != nil {
		return report(err)
	}
	if err := hostfiles.MakeDir(t.workDir(), cmp.Or(t.former, t.base), user); err != nil {
		return report(err)
	}
	return nil
}

// cloneMark is a file with identical content in a clone and each of its tablespaces, until the clone is installed. It
// distinguishes an unfinished clone's tablespace from foreign data at the same path.
const cloneMark = ".witness-clone"

// placeTablespaces moves a complete clone's tablespaces to their final paths. Each link changes first, so that cleanup
// after an interruption can find them.
func (f *follower) placeTablespaces(dir string, spaces []tablespace) error {
	mark := f.cfg.DataDir + " " + datadir.Timestamp() + "\n"
	if err := f.writeCloneMark(dir, mark); err != nil {
		return err
	}
	for _, t := range spaces {
		if err := f.writeCloneMark(t.workDir(), mark); err != nil {
			return err
		}
		final := t.base
		if empty, err := filesys.EmptyDir(final); err != nil || !empty {
			for final = t.base + copiedSuffix + datadir.Timestamp(); filesys.Exists(final); final += "x" {
				continue
			}
		}
		if err := f.relinkTablespace(dir, t.oid, final); err != nil {
			return err
		}
		if err := datadir.Rename(t.workDir(), final); err != nil {
			return err
		}
	}
	return nil
}

func (e *Engine) writeCloneMark(dir, text string) error {
	files, err := dbuser.Open(dir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Write(cloneMark, []byte(text), 0o600, true)
}

// removeCloneMarks removes the marks from an installed clone. A mark left by a crash is harmless.
func (f *follower) removeCloneMarks(ctx context.Context) {
	links, err := instance.OwnTablespaces(f.cfg.DataDir)
	for _, dir := range append(slices.Collect(maps.Values(links)), f.cfg.DataDir) {
		err = errors.Join(err, os.Remove(filepath.Join(dir, cloneMark)))
	}
	if err != nil {
		f.log.WarnContext(ctx, "could not remove the clone's marker file", slog.Any("error", err))
	}
}

// readCloneMark returns a directory's mark, or "" if this host did not write one.
func (e *Engine) readCloneMark(dir string) string {
	text, err := os.ReadFile(filepath.Join(dir, cloneMark))
	if err != nil || !strings.HasPrefix(string(text), e.cfg.DataDir+" ") {
		return "" // The base backup may have copied the primary's mark.
	}
	return string(text)
}

// relinkTablespace points a tablespace link to a new target.
func (e *Engine) relinkTablespace(dataDir, oid, target string) error {
	link := filepath.Join(dataDir, "pg_tblspc", oid)
	draft := link + ".draft"
	err := os.Symlink(target, draft)
	if err == nil {
		err = os.Lchown(draft, e.user.UID, e.user.GID)
	}
	if err == nil {
		err = os.Rename(draft, link)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("link tablespace %s: %w", oid, err), os.Remove(draft))
	}
	return filesys.SyncDir(filepath.Dir(link))
}

// removeClone deletes an unfinished clone and its tablespaces. It deletes only paths with the agent's suffixes or the
// clone's mark, because the preferred path may hold foreign data by now.
func (e *Engine) removeClone(dir string) error {
	mark := e.readCloneMark(dir)
	return e.removeData(dir, func(target string) bool {
		return ownSuffixes().MatchString(target) || (mark != "" && e.readCloneMark(target) == mark)
	})
}

// removeSavedDir deletes a replaced data directory with the tablespaces that were set aside with it.
func (e *Engine) removeSavedDir(dir string) error {
	_, when, _ := strings.Cut(filepath.Base(dir), instance.DivergedInfix)
	return e.removeData(dir, func(target string) bool {
		return when != "" && strings.HasSuffix(target, instance.DivergedInfix+when)
	})
}

func (e *Engine) removeData(dir string, owns func(target string) bool) error {
	links, err := instance.OwnTablespaces(dir)
	if err != nil {
		return err
	}
	for _, target := range links {
		if !owns(target) {
			continue
		}
		if err := os.RemoveAll(target); err != nil {
			return fmt.Errorf("delete a tablespace: %w", err)
		}
	}
	if err := e.removeWAL(dir); err != nil {
		return fmt.Errorf("delete the WAL of %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}

// moveTablespacesAside renames a replaced directory's tablespaces to match it. A tablespace that cannot be moved only
// wastes space.
func (f *follower) moveTablespacesAside(ctx context.Context, aside string) {
	links, err := instance.OwnTablespaces(aside)
	if err != nil {
		f.log.WarnContext(ctx, "could not move the replaced directory's tablespaces", slog.Any("error", err))
		return
	}
	suffix := strings.TrimPrefix(aside, f.cfg.DataDir)
	mark := f.readCloneMark(f.cfg.DataDir + instance.ClonedSuffix)
	for oid, target := range links {
		cloned := instance.LinkTarget(f.cfg.DataDir + instance.ClonedSuffix + "/pg_tblspc/" + oid)
		if filepath.Dir(cloned) == filepath.Clean(target) {
			// Unlike a mount point, a link to one or a subvolume could be renamed, and would take the clone's along.
			f.log.WarnContext(ctx, "the old tablespace contains the clone's; delete only its PG_* directory when that is "+
				"no longer needed", slog.String("path", target))
			continue
		}
		to := target + suffix
		err := f.relinkTablespace(aside, oid, to)
		// If the old tablespace was lost, the clone's has taken its path and must stay.
		if err == nil && (mark == "" || f.readCloneMark(target) != mark) {
			if err = datadir.Rename(target, to); err != nil {
				err = errors.Join(err, f.relinkTablespace(aside, oid, target))
			}
		}
		if err != nil {
			f.log.WarnContext(ctx, "could not move a tablespace of the replaced directory; delete it manually when it is "+
				"no longer needed", slog.String("path", target), slog.Any("error", err))
		}
	}
}
