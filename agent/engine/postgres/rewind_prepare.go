//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const controlFile = "global/pg_control"

// prepareTarget makes a stopped directory fit for pg_rewind. The caller must call undo, which is never nil, before the
// directory is used again without having been rewound.
func (f *follower) prepareTarget(ctx context.Context, files *dbuser.Files) (undo func() error, err error) {
	// pg_rewind would delete the host's logs and other files, or replace them with the partner's.
	dir := files.Root.Name()
	stash := f.cfg.DataDir + hostfiles.StashSuffix
	if err := errors.Join(f.clearStash(), os.Mkdir(stash, 0o700)); err != nil {
		return func() error { return nil }, err
	}
	moveBack := func() error {
		return errors.Join(hostfiles.MoveEntries(f.inst, stash, dir), f.restoreOwn(f.own, files))
	}
	undo = moveBack
	if err := errors.Join(hostfiles.MoveEntries(f.inst, dir, stash), f.own.RemoveFrom(files)); err != nil {
		return undo, err
	}
	c, err := f.inst.ReadControl(ctx, dir)
	if err != nil || f.inst.Major() != "15" || c.MinRecovery.Timeline <= c.Checkpoint.Timeline {
		return undo, err
	}
	original, err := files.Root.ReadFile(controlFile)
	if err != nil {
		return undo, fmt.Errorf("read pg_control: %w", err)
	}
	patched, err := pgwal.WithCheckpointTimeline(original, c.Checkpoint.Timeline, c.MinRecovery.Timeline)
	if err != nil {
		return undo, err
	}
	undo = func() error { return errors.Join(files.Update(controlFile, original, 0o600, true), moveBack()) }
	return undo, files.Update(controlFile, patched, 0o600, true)
}

// commonWALDir returns the directory, on the WAL disk, that holds hard links to segments during a rewind.
func (e *Engine) commonWALDir() string {
	return cmp.Or(walLink(e.cfg.DataDir+instance.RewindingSuffix), e.cfg.DataDir) + ".common-wal"
}

// protectCommonWAL hard-links the segments from before the divergence, and returns a function that puts back those
// that pg_rewind has deleted because the primary no longer has them. The rewound copy replays from where the last
// common checkpoint began, which under load is many segments before the record that pg_rewind preserves. Often these
// segments are not needed, so a failure is only logged.
func (f *follower) protectCommonWAL(ctx context.Context, dir string) (restore func()) {
	wal := filepath.Join(dir, "pg_wal")
	links := f.commonWALDir()
	var names []string
	size := pgwal.LSN(f.lost.SegmentSize)
	err := errors.Join(os.RemoveAll(links), os.Mkdir(links, 0o700), os.Lchown(links, f.user.UID, f.user.GID))
	// As the instance's user, who could redirect either directory with a symbolic link.
	link := func(from, to, name string) error {
		return f.user.Do(func() error { return os.Link(filepath.Join(from, name), filepath.Join(to, name)) })
	}
	for end := f.lost.Common.At / size * size; end >= size && err == nil; end -= size {
		// A segment in which a timeline begins is complete only under the new timeline's name.
		name := pgwal.SegmentName(f.lost.Own.Before(end).Timeline, end-size, uint64(size))
		if !filesys.Exists(filepath.Join(wal, name)) {
			break
		}
		if err = link(wal, links, name); err == nil {
			names = append(names, name)
		}
	}
	return func() {
		for _, name := range names {
			if !filesys.Exists(filepath.Join(wal, name)) {
				err = errors.Join(err, link(links, wal, name))
			}
		}
		if err = errors.Join(err, filesys.SyncDir(wal), os.RemoveAll(links)); err != nil {
			f.log.WarnContext(ctx, "WAL from before the divergence was not preserved; the rewound copy may need a clone",
				slog.Any("error", err))
		}
	}
}
