//go:build linux

package postgres

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/internal/safefile"
)

const controlFile = "global/pg_control"

// prepareTarget makes a stopped directory fit for pg_rewind. The caller must call undo, which is never nil, before the
// directory is used again without having been rewound.
func (f *following) prepareTarget(ctx context.Context, files *owner.Files) (undo func() error, err error) {
	undo = func() error { return f.restoreOwn(files) }
	if err := f.own.removeFrom(files); err != nil {
		return undo, err
	}
	c, err := f.readControl(ctx, files.Root.Name())
	if err != nil || f.major() != "15" || c.minRecovery.timeline <= c.checkpoint.timeline {
		return undo, err
	}
	original, err := files.Root.ReadFile(controlFile)
	if err != nil {
		return undo, fmt.Errorf("read pg_control: %w", err)
	}
	patched, err := withCheckpointTimeline(original, c.checkpoint.timeline, c.minRecovery.timeline)
	if err != nil {
		return undo, err
	}
	undo = func() error { return errors.Join(files.Write(controlFile, original, 0o600, true), f.restoreOwn(files)) }
	return undo, files.Write(controlFile, patched, 0o600, true)
}

// withCheckpointTimeline returns a PostgreSQL 15 pg_control whose last checkpoint is labelled with another timeline.
//
// pg_rewind 15 takes the target's timeline from its last checkpoint. A primary that was lost before the first
// checkpoint after its promotion still has the previous timeline there, so pg_rewind looks for its WAL under the wrong
// file names. Later versions also consider the minimum recovery point's timeline, and this gives version 15 the same
// input. No server ever reads the result: pg_rewind replaces the file with the source's. The alternative, a checkpoint
// in single-user mode, would replay all WAL a second time.
func withCheckpointTimeline(control []byte, from, to uint32) ([]byte, error) {
	const (
		timelineOffset = 48
		checksumOffset = 288
	)
	order, table := binary.NativeEndian, crc32.MakeTable(crc32.Castagnoli)
	if len(control) < checksumOffset+4 || order.Uint32(control[timelineOffset:]) != from ||
		order.Uint32(control[checksumOffset:]) != crc32.Checksum(control[:checksumOffset], table) {
		return nil, errors.New("pg_control does not have the layout of PostgreSQL 15 on a 64-bit system")
	}
	control = slices.Clone(control)
	order.PutUint32(control[timelineOffset:], to)
	order.PutUint32(control[checksumOffset:], crc32.Checksum(control[:checksumOffset], table))
	return control, nil
}

// commonWALDir is where the WAL of a directory that is being rewound gets a second name. It is on the WAL's disk.
func (e *Engine) commonWALDir() string {
	return cmp.Or(logLink(e.cfg.DataDir+rewindingSuffix), e.cfg.DataDir) + ".common-wal"
}

// protectCommonWAL hard-links the segments from before the divergence, and returns a function that puts back those
// that pg_rewind has deleted because the primary no longer has them. The rewound copy replays from where the last
// common checkpoint began, which under load is many segments before the record that pg_rewind preserves. Often these
// segments are not needed, so a failure is only logged.
func (f *following) protectCommonWAL(ctx context.Context, dir string) (restore func()) {
	wal, links := filepath.Join(dir, "pg_wal"), f.commonWALDir()
	var names []string
	size := lsn(f.lost.segmentSize)
	err := errors.Join(os.RemoveAll(links), os.Mkdir(links, 0o700), os.Lchown(links, f.user.UID, f.user.GID))
	// As the instance's user, who could redirect either directory with a symbolic link.
	link := func(from, to, name string) error {
		return f.user.Do(func() error { return os.Link(filepath.Join(from, name), filepath.Join(to, name)) })
	}
	for end := f.lost.common.at / size * size; end >= size && err == nil; end -= size {
		// A segment in which a timeline begins is complete only under the new timeline's name.
		name := segmentName(f.lost.own.before(end).timeline, end-size, uint64(size))
		if !exists(filepath.Join(wal, name)) {
			break
		}
		if err = link(wal, links, name); err == nil {
			names = append(names, name)
		}
	}
	return func() {
		for _, name := range names {
			if !exists(filepath.Join(wal, name)) {
				err = errors.Join(err, link(links, wal, name))
			}
		}
		if err = errors.Join(err, safefile.SyncDir(wal), os.RemoveAll(links)); err != nil {
			f.log.WarnContext(ctx, "WAL from before the divergence was not preserved; the rewound copy may need a clone",
				slog.Any("error", err))
		}
	}
}
