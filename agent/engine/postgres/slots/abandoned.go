//go:build linux

package slots

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// Abandoned is what a standby has received but not replayed from a former primary, and the new primary will never
// continue. PostgreSQL would keep waiting for the rest, although the standby has not diverged.
type Abandoned struct {
	histories []string // history files, newest first; the new primary may have reused their numbers
	// A partial record begins at offset in segment, which is "" if there is none.
	segment string
	offset  int64
}

// Standby is a standby without a WAL receiver that has replayed all its complete records.
type Standby struct {
	WAL         *dbuser.Files // pg_wal
	SegmentSize uint64
	Replayed    pgwal.Point
	Received    pgwal.LSN // 0: unknown, because nothing has arrived since the server started
}

// FindAbandoned compares the standby with the primary's history. It returns nil if the standby can simply attach.
func (s Standby) FindAbandoned(primary pgwal.History) (*Abandoned, error) {
	histories, err := s.findHistories(primary)
	if err != nil {
		return nil, fmt.Errorf("read the timeline history: %w", err)
	}
	a := &Abandoned{histories: histories}
	end := s.Replayed.At
	if s.Received != end && slices.ContainsFunc(primary, func(span pgwal.Span) bool { return span.Begin == end }) {
		name := pgwal.SegmentName(s.Replayed.Timeline, end, s.SegmentSize)
		offset := int64(uint64(end) % s.SegmentSize)
		if begun, err := s.hasRecord(name, offset); err != nil {
			return nil, fmt.Errorf("read the WAL after %v: %w", end, err)
		} else if begun {
			a.segment = name
			a.offset = offset
		}
	}
	if len(a.histories) == 0 && a.segment == "" {
		return nil, nil
	}
	return a, nil
}

// findHistories returns the history files after the standby's timeline, unless the newest leads to the primary.
func (s Standby) findHistories(primary pgwal.History) (names []string, err error) {
	newest := s.Replayed.Timeline
	for ; s.WAL.Has(pgwal.HistoryName(newest + 1)); newest++ {
		names = slices.Insert(names, 0, pgwal.HistoryName(newest+1))
	}
	if len(names) == 0 {
		return nil, nil
	}
	text, err := s.WAL.Root.ReadFile(names[0])
	if err != nil {
		return nil, err
	}
	target, err := pgwal.ParseHistory(string(text), pgwal.Point{Timeline: newest})
	if err != nil || primary.Continues(target) {
		return nil, err
	}
	return names, nil
}

// recordStart is a record's length or, at the start of a page, the page's magic number. Zero ends the WAL.
type recordStart [4]byte

// hasRecord may mistake the old content of a recycled segment for a record, which only costs a restart.
func (s Standby) hasRecord(segment string, offset int64) (bool, error) {
	f, err := s.WAL.Root.Open(segment)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	var start recordStart
	_, err = f.ReadAt(start[:], offset)
	return start != recordStart{}, err
}

// Remove deletes the history files and invalidates the partial record. The server must be stopped.
func (s Standby) Remove(a *Abandoned) error {
	for _, name := range a.histories {
		if err := s.WAL.Remove(name); err != nil {
			return err
		}
	}
	if a.segment == "" {
		return nil
	}
	f, err := s.WAL.Root.OpenFile(a.segment, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(new(recordStart)[:], a.offset)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		return fmt.Errorf("discard a partial WAL record: %w", err)
	}
	return nil
}
