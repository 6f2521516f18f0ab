package pgwal

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

func ParseLSNPair(a, b string) (LSN, LSN, error) {
	first, err := ParseLSN(a)
	if err != nil {
		return 0, 0, err
	}
	second, err := ParseLSN(b)
	return first, second, err
}

// Sizes in PostgreSQL's log that no build in use changes, and that pg_controldata would show.
const (
	pageSize        = 8192 // XLOG_BLCKSZ
	pageHeader      = 24   // XLogPageHeaderData, aligned
	firstPageHeader = 40   // XLogLongPageHeaderData, at the start of a segment
)

// LSN is a place in PostgreSQL's log: bytes since initdb.
type LSN uint64

func ParseLSN(s string) (LSN, error) {
	high, low, ok := strings.Cut(strings.TrimSpace(s), "/")
	h, errHigh := strconv.ParseUint(high, 16, 32)
	l, errLow := strconv.ParseUint(low, 16, 32)
	if !ok || errHigh != nil || errLow != nil {
		return 0, fmt.Errorf("%q is not a valid LSN", s)
	}
	return LSN(h<<32 | l), nil
}

// String prints an lsn as PostgreSQL does.
func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint64(l)>>32, uint32(l)) }

// Page is the start of the page that holds the byte at l.
func (l LSN) Page() LSN { return l - l%pageSize }

// Point is a place on a timeline.
type Point struct {
	Timeline uint32
	At       LSN
}

func (p Point) Position() engine.Position {
	return engine.Position{Timeline: uint64(p.Timeline), Offset: uint64(p.At)}
}

// String prints a point as people who know PostgreSQL write it.
func (p Point) String() string { return fmt.Sprintf("%v of timeline %d", p.At, p.Timeline) }

// SegmentName is the name of the file in pg_wal that holds the byte at l.
func SegmentName(timeline uint32, l LSN, segmentSize uint64) string {
	perLog := uint64(1) << 32 / segmentSize
	number := uint64(l) / segmentSize
	return fmt.Sprintf("%08X%08X%08X", timeline, number/perLog, number%perLog)
}

// RecordEnd is where a record of length bytes that starts at l ends: page headers lie in its way.
func RecordEnd(l LSN, length uint32, segmentSize uint64) LSN {
	end, left := l, LSN(length)
	for left > 0 {
		if end%pageSize == 0 {
			end += pageHeader
			if uint64(end-pageHeader)%segmentSize == 0 {
				end += firstPageHeader - pageHeader
			}
		}
		step := min(left, end.Page()+pageSize-end)
		end += step
		left -= step
	}
	return end
}

// MarshalText writes an lsn as PostgreSQL does.
func (l LSN) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText reads an lsn as PostgreSQL writes it.
func (l *LSN) UnmarshalText(text []byte) (err error) {
	*l, err = ParseLSN(string(text))
	return err
}

// SegmentStart is where the segment of the log with this name begins.
func SegmentStart(name string, segmentSize uint64) (at LSN, ok bool) {
	if len(name) < 24 || segmentSize == 0 {
		return 0, false
	}
	_, err := strconv.ParseUint(name[:8], 16, 32) // the timeline
	high, errHigh := strconv.ParseUint(name[8:16], 16, 32)
	low, errLow := strconv.ParseUint(name[16:24], 16, 32)
	return LSN(high<<32 + low*segmentSize), err == nil && errHigh == nil && errLow == nil
}
