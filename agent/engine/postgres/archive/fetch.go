//go:build linux

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// errNoRoom ends a fetch that has used half of the WAL disk's free space. Replay needs the rest.
var errNoRoom = errors.New("more archived WAL would take over half of the free disk space")

// batch is a number of segments that are fetched together.
type batch struct {
	Source
	done, total int64 // bytes
}

// fetchSegment puts a segment into pg_wal atomically, marked as archived so that a promotion does not archive it again.
func (b *batch) fetchSegment(ctx context.Context, seg segment) error {
	free, err := filesys.FreeSpace(filepath.Join(b.Dir, "pg_wal"))
	if err != nil || free < b.done+2*int64(b.SegmentSize) {
		return cmp.Or(err, errNoRoom)
	}
	return b.withSegment(ctx, seg, func(wal *dbuser.Files, draft string) error {
		if err := errors.Join(wal.Sync(draft), markArchived(wal, seg.name)); err != nil {
			return err
		}
		b.done += int64(b.SegmentSize)
		if b.Report != nil {
			b.Report(engine.Progress{
				Step: "catch-up", Done: b.done, Total: max(b.done, b.total), Detail: "fetching WAL from the archive",
			})
		}
		return errors.Join(wal.Root.Rename(draft, seg.name), wal.Sync("."))
	})
}

func markArchived(wal *dbuser.Files, name string) error {
	return errors.Join(wal.Mkdir("archive_status"), wal.Write("archive_status/"+name+".done", nil, 0o600, false))
}

// FetchMissing fetches the segments from an LSN to the end of a history that pg_wal lacks. A failure is only logged,
// because the step that needs the WAL fails too and knows what to do then.
func (s Source) FetchMissing(ctx context.Context, h pgwal.History, from pgwal.LSN) {
	b := batch{Source: s}
	for seg := s.findSegment(h, from); s.Command != "" && seg.begin < h.End().At; seg = s.findSegment(h, seg.end) {
		if s.isLocal(seg) {
			continue
		}
		if err := b.fetchSegment(ctx, seg); err != nil {
			s.Inst.Log.WarnContext(ctx, "could not fetch missing WAL", slog.Any("error", err))
			return
		}
	}
}

// FetchEarlier fetches up to count missing segments before an LSN, newest first, and reports whether it got any.
func (s Source) FetchEarlier(ctx context.Context, h pgwal.History, before pgwal.LSN, count int) bool {
	b := batch{Source: s, total: int64(count) * int64(s.SegmentSize)}
	for seg := s.findSegment(h, before); seg.begin > 0 && b.done < b.total; {
		if seg = s.findSegment(h, seg.begin-1); !s.isLocal(seg) && b.fetchSegment(ctx, seg) != nil {
			break
		}
	}
	return b.done > 0
}

// Connect opens a replication connection to the primary.
type Connect func(context.Context) (*sqlconn.Upstream, error)

// ErrGap means that neither the archive nor the primary has a segment.
var ErrGap = errors.New("the primary has removed WAL that this host needs")

// CatchUp gives a stopped standby the primary's timelines, and the archived WAL from an LSN on. It succeeds if the
// primary has the rest, or if the standby must first replay what it got because the disk would fill.
func (s Source) CatchUp(ctx context.Context, connect Connect, from pgwal.LSN) error {
	h, err := s.copyHistories(ctx, connect)
	if err != nil {
		return err
	}
	b := batch{Source: s, total: int64(h.End().At - from)}
	for seg := s.findSegment(h, from); seg.end <= h.End().At; seg = s.findSegment(h, seg.end) {
		// The archive comes first, because a local segment may be incomplete.
		err := b.fetchSegment(ctx, seg)
		if errors.Is(err, errNoRoom) && b.done > 0 {
			break
		}
		if err == nil || s.isLocal(seg) {
			continue
		}
		if has, errAsk := PrimaryHas(ctx, connect, seg.begin); !has {
			return cmp.Or(errAsk, fmt.Errorf("%w, and %w", ErrGap, err))
		}
		break
	}
	s.Inst.Log.InfoContext(ctx, "fetched WAL from the archive", slog.String("from", from.String()),
		slog.Int64("bytes", b.done))
	return nil
}

// PrimaryHas reports whether a standby can stream from an LSN.
func PrimaryHas(ctx context.Context, connect Connect, at pgwal.LSN) (bool, error) {
	up, err := connect(ctx)
	if err != nil {
		return false, err
	}
	defer up.Close(ctx)
	if at >= up.End.At {
		return true, nil
	}
	_, err = up.Fetch(ctx, up.History.Before(at+1).Timeline, at, at+1)
	if sqlconn.HasCode(err, sqlconn.CodeUndefinedFile) {
		return false, nil
	}
	return err == nil, err
}

// copyHistories copies the primary's history files, as a WAL receiver would. A standby follows the last of consecutive
// files, so the newest comes first: an interruption must not leave an abandoned timeline as the last.
func (s Source) copyHistories(ctx context.Context, connect Connect) (pgwal.History, error) {
	up, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	defer up.Close(ctx)
	wal, err := s.openWAL()
	if err != nil {
		return nil, err
	}
	defer wal.Close()
	for timeline := up.End.Timeline; timeline > 1; timeline-- {
		name := pgwal.HistoryName(timeline)
		if wal.Has(name) {
			continue
		}
		var text []byte
		row, err := sqlconn.Command(ctx, up.Conn, fmt.Sprint("TIMELINE_HISTORY ", timeline), 2)
		if err == nil {
			text = row[1]
		} else if sqlconn.HasCode(err, sqlconn.CodeUndefinedFile) { // The primary was restored from a backup itself.
			if text, err = s.readFile(ctx, name); err != nil {
				continue
			}
		}
		if err == nil {
			err = errors.Join(markArchived(wal, name), wal.Write(name, text, 0o600, true))
		}
		if err != nil {
			return nil, fmt.Errorf("copy %s from the primary: %w", name, err)
		}
	}
	return up.History, nil
}
