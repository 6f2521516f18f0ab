package pgwal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
)

// Dir is a pg_wal directory.
type Dir struct {
	Path        string
	SegmentSize uint64
}

// ErrTornHistory means that a timeline's history file is empty or cannot be parsed.
var ErrTornHistory = errors.New("the history file is damaged")

// ReadHistory reads the timeline history up to end.
func (d Dir) ReadHistory(end Point) (History, error) {
	if end.Timeline <= 1 {
		return ParseHistory("", end)
	}
	text, err := os.ReadFile(filepath.Join(d.Path, HistoryName(end.Timeline)))
	if err != nil {
		return nil, fmt.Errorf("read the timeline history: %w", err)
	}
	h, err := ParseHistory(string(text), end)
	if len(h) < 2 {
		return nil, errors.Join(fmt.Errorf("timeline %d: %w", end.Timeline, ErrTornHistory), err)
	}
	return h, nil
}

// NewestTimeline returns the last of the consecutive history files after a timeline, as PostgreSQL finds it.
func (d Dir) NewestTimeline(timeline uint32) uint32 {
	for ; ; timeline++ {
		if _, err := os.Lstat(filepath.Join(d.Path, HistoryName(timeline+1))); err != nil {
			return timeline
		}
	}
}

// LastTimeline returns the newest timeline that has WAL in this directory and continues the WAL up to from. Any later
// history file was only fetched or reserved. from.Timeline may be an ancestor of the timeline that holds from.At.
func (d Dir) LastTimeline(from Point) (uint32, error) {
	for timeline := d.NewestTimeline(from.Timeline); timeline > from.Timeline; timeline-- {
		h, err := d.ReadHistory(Point{Timeline: timeline, At: from.At})
		if err == nil && h.Passes(Point{Timeline: from.Timeline}) {
			if err = d.checkRecord(h, h[len(h)-1].Begin); err == nil {
				return timeline, nil
			}
		}
		if err != nil && !errors.Is(err, ErrTornHistory) && !errors.Is(err, errEndOfWAL) {
			return 0, err
		}
	}
	return from.Timeline, nil
}

// HasRecord reports whether a complete record follows a record boundary.
func (d Dir) HasRecord(h History, at LSN) (bool, error) {
	err := d.checkRecord(h, at)
	if errors.Is(err, errEndOfWAL) {
		return false, nil
	}
	return err == nil, err
}

func (d Dir) checkRecord(h History, at LSN) error {
	r := reader{Dir: d, history: h}
	defer r.close()
	_, err := r.readRecord(at)
	return err
}

// FindEnd returns the history that replay would reach from a record boundary; see [Dir.LastTimeline] for from.
func (d Dir) FindEnd(ctx context.Context, from Point) (History, error) {
	return d.FindEndBefore(ctx, from, math.MaxUint64)
}

// FindEndBefore is FindEnd without the records that end after limit.
func (d Dir) FindEndBefore(ctx context.Context, from Point, limit LSN) (History, error) {
	timeline, err := d.LastTimeline(from)
	if err != nil {
		return nil, err
	}
	h, err := d.ReadHistory(Point{Timeline: timeline, At: from.At})
	if err != nil {
		return nil, err
	}
	r := reader{Dir: d, history: h}
	defer r.close()
	end, err := r.scan(ctx, from.At, limit)
	if err != nil {
		return nil, err
	}
	return h.UpTo(end), nil
}

// LowerBound returns the last record boundary that pg_control proves.
func (d Dir) LowerBound(c Control) Point {
	least := c.Least()
	if least.At == d.afterHeader(least.At) { // The record before the checkpoint ended with its page.
		least.At = least.At.Page()
	}
	return least
}

// FindRecoveryEnd returns the history that a start would recover.
func (d Dir) FindRecoveryEnd(ctx context.Context, c Control) (History, error) {
	h, err := d.FindEnd(ctx, d.LowerBound(c))
	if err != nil {
		return nil, err
	}
	// Without this, an unmounted WAL disk would look like WAL that ends at the checkpoint.
	if err := d.checkRecord(h, c.Checkpoint.At); err != nil {
		return nil, fmt.Errorf("read the checkpoint at %v: %w", c.Checkpoint, err)
	}
	return h, nil
}

// CheckReaches returns an error unless the WAL can be read from the last checkpoint up to where the copy is consistent.
func (d Dir) CheckReaches(ctx context.Context, c Control) error {
	redo := d.LowerBound(Control{Checkpoint: Point{Timeline: c.Checkpoint.Timeline, At: c.Redo}})
	h, err := d.FindEnd(ctx, redo)
	switch {
	case err != nil:
		return err
	case c.Backup:
		return fmt.Errorf("its WAL ends at %v, before the end of the backup", h.End().At)
	case h.End().At <= c.Checkpoint.At || h.End().At < c.MinRecovery.At:
		return fmt.Errorf("its WAL is missing or damaged at %v, but it needs the WAL up to %v", h.End().At, c.Least().At)
	}
	return nil
}

// Sync makes the WAL durable up to the end of h. A killed server may have written more than it has flushed, but only
// in its last segment.
func (d Dir) Sync(h History) error {
	f, err := os.Open(d.segmentPath(h, h.End().At-1))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // A checkpoint has removed it.
	}
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
