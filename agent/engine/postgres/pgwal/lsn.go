package pgwal

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// ParseLSNPair parses two LSNs.
func ParseLSNPair(a, b string) (LSN, LSN, error) {
	first, err := ParseLSN(a)
	if err != nil {
		return 0, 0, err
	}
	second, err := ParseLSN(b)
	return first, second, err
}

// WAL page sizes in bytes. ParseControl refuses a build with others.
const (
	pageSize        = 8192 // XLOG_BLCKSZ
	pageHeader      = 24   // XLogPageHeaderData, aligned
	firstPageHeader = 40   // XLogLongPageHeaderData, at the start of a segment
)

// LSN is a log sequence number: a byte offset in the WAL.
type LSN uint64

// ParseLSN parses an LSN such as 0/152E5A8.
func ParseLSN(s string) (LSN, error) {
	high, low, ok := strings.Cut(strings.TrimSpace(s), "/")
	h, errHigh := strconv.ParseUint(high, 16, 32)
	l, errLow := strconv.ParseUint(low, 16, 32)
	if !ok || errHigh != nil || errLow != nil {
		return 0, fmt.Errorf("%q is not a valid LSN", s)
	}
	return LSN(h<<32 | l), nil
}

// String prints an LSN as PostgreSQL does.
func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint64(l)>>32, uint32(l)) }

// Page returns the start of the page that holds the byte at l.
func (l LSN) Page() LSN { return l - l%pageSize }

// Point is an LSN on a timeline.
type Point struct {
	Timeline uint32
	At       LSN
}

// Position converts the point to the agent's engine-independent form.
func (p Point) Position() engine.Position {
	return engine.Position{Timeline: uint64(p.Timeline), Offset: uint64(p.At)}
}

// String formats the LSN with its timeline.
func (p Point) String() string { return fmt.Sprintf("%v of timeline %d", p.At, p.Timeline) }

// SegmentName returns the name of the file in pg_wal that holds the byte at l.
func SegmentName(timeline uint32, l LSN, segmentSize uint64) string {
	perLog := uint64(1) << 32 / segmentSize
	number := uint64(l) / segmentSize
	return fmt.Sprintf("%08X%08X%08X", timeline, number/perLog, number%perLog)
}

// RecordEnd returns the end of a record of length bytes that starts at l, allowing for page headers.
func RecordEnd(l LSN, length uint32, segmentSize uint64) LSN {
	end := l
	left := LSN(length)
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

// MarshalText writes an LSN as PostgreSQL does.
func (l LSN) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText reads an LSN as PostgreSQL writes it.
func (l *LSN) UnmarshalText(text []byte) (err error) {
	*l, err = ParseLSN(string(text))
	return err
}

// SegmentStart returns the first LSN of the named WAL segment.
func SegmentStart(name string, segmentSize uint64) (at LSN, ok bool) {
	if len(name) < 24 || segmentSize == 0 {
		return 0, false
	}
	_, err := strconv.ParseUint(name[:8], 16, 32) // the timeline
	high, errHigh := strconv.ParseUint(name[8:16], 16, 32)
	low, errLow := strconv.ParseUint(name[16:24], 16, 32)
	return LSN(high<<32 + low*segmentSize), err == nil && errHigh == nil && errLow == nil
}

var dirEntry = regexp.MustCompile(
	`^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history|archive_status|summaries)$`)

// IsDirEntry reports whether PostgreSQL creates a file or directory of that name in pg_wal.
func IsDirEntry(name string) bool { return dirEntry.MatchString(name) }
