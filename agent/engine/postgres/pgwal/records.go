package pgwal

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// The layout of WAL pages and records, which is the same in all supported versions.
const (
	pageFlagsOffset     = 2  // xlp_info
	pageAddressOffset   = 8  // xlp_pageaddr
	pageRemainderOffset = 16 // xlp_rem_len

	flagContinues  = 1 // XLP_FIRST_IS_CONTRECORD
	flagOverwrites = 8 // XLP_FIRST_IS_OVERWRITE_CONTRECORD

	recordPreviousOffset = 8  // xl_prev
	recordInfoOffset     = 16 // xl_info
	recordManagerOffset  = 17 // xl_rmid
	recordChecksumOffset = 20 // xl_crc
	recordHeader         = 24
	recordAlignment      = 8

	infoSwitch = 0x40 // XLOG_SWITCH, of resource manager 0
)

// errEndOfWAL means that no valid page or record is at an LSN. Recovery ends there too.
var errEndOfWAL = errors.New("no valid WAL record")

// reader validates the records of one timeline history.
type reader struct {
	Dir
	history History

	file     *os.File
	fileAt   LSN
	page     [pageSize]byte
	pageAt   LSN                // 0: none is loaded
	previous LSN                // where the last record began; 0: unknown
	header   [recordHeader]byte // of that record
}

func (r *reader) close() {
	if r.file != nil {
		_ = r.file.Close() // It was only read.
		r.file = nil
	}
}

// loadPage reads the page that begins at an LSN. A recycled segment has pages with older addresses.
func (r *reader) loadPage(at LSN) (err error) {
	if at == r.pageAt && at != 0 {
		return nil
	}
	r.pageAt = 0
	if segment := at - at%LSN(r.SegmentSize); r.file == nil || r.fileAt != segment {
		r.close()
		r.fileAt = segment
		r.file, err = os.Open(r.segmentPath(r.history, at))
	}
	if err == nil {
		_, err = r.file.ReadAt(r.page[:], int64(at-r.fileAt))
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF):
		return errEndOfWAL
	case err != nil:
		return fmt.Errorf("read the WAL at %v: %w", at, err)
	case LSN(binary.NativeEndian.Uint64(r.page[pageAddressOffset:])) != at:
		return errEndOfWAL
	}
	r.pageAt = at
	return nil
}

// segmentPath returns the file that holds the byte at an LSN. A segment in which a timeline begins is complete only
// under the new timeline's name.
func (d Dir) segmentPath(h History, at LSN) string {
	size := LSN(d.SegmentSize)
	return filepath.Join(d.Path, SegmentName(h.Before(at-at%size+size).Timeline, at, d.SegmentSize))
}

func (r *reader) hasFlag(flag uint16) bool {
	return binary.NativeEndian.Uint16(r.page[pageFlagsOffset:])&flag != 0
}

// remainder returns how many bytes of an earlier page's record are left at the start of the loaded page.
func (r *reader) remainder() LSN {
	if !r.hasFlag(flagContinues) {
		return 0
	}
	return LSN(binary.NativeEndian.Uint32(r.page[pageRemainderOffset:]))
}

// afterHeader returns the first LSN after the header of the page that holds at.
func (d Dir) afterHeader(at LSN) LSN {
	if at.Page()%LSN(d.SegmentSize) == 0 {
		return at.Page() + firstPageHeader
	}
	return at.Page() + pageHeader
}

func roundUp(at, unit LSN) LSN { return (at + unit - 1) / unit * unit }

// readRecord validates the record that follows a record boundary, and returns its end as replay would report it.
func (r *reader) readRecord(at LSN) (LSN, error) {
	if err := r.loadPage(at.Page()); err != nil {
		return 0, err
	}
	at = max(at, r.afterHeader(at))
	if at%recordAlignment != 0 {
		return 0, errEndOfWAL
	}
	begin := at
	left := LSN(binary.NativeEndian.Uint32(r.page[at%pageSize:]))
	if left < recordHeader {
		return 0, errEndOfWAL
	}
	var header [recordHeader]byte
	table := crc32.MakeTable(crc32.Castagnoli)
	checksum := uint32(0)
	filled := 0
	for left > 0 {
		if at == at.Page() {
			switch err := r.loadPage(at); {
			case err != nil:
				return 0, err
			case r.hasFlag(flagOverwrites): // Crash recovery has abandoned the record, and continued on this page.
				return r.readRecord(at)
			case r.remainder() != left:
				return 0, errEndOfWAL
			}
			at = r.afterHeader(at)
		}
		part := r.page[at%pageSize : min(pageSize, at%pageSize+left)]
		n := copy(header[filled:], part)
		filled = filled + n
		checksum = crc32.Update(checksum, table, part[n:])
		at = at + LSN(len(part))
		left = left - LSN(len(part))
	}
	checksum = crc32.Update(checksum, table, header[:recordChecksumOffset])
	if checksum != binary.NativeEndian.Uint32(header[recordChecksumOffset:]) ||
		!r.follows(LSN(binary.NativeEndian.Uint64(header[recordPreviousOffset:])), begin) {
		return 0, errEndOfWAL
	}
	r.previous = begin
	r.header = header
	if header[recordManagerOffset] == managerXLOG && header[recordInfoOffset]&0xF0 == infoSwitch {
		return roundUp(at, LSN(r.SegmentSize)), nil
	}
	return roundUp(at, recordAlignment), nil
}

// follows checks a record's link to its predecessor. A standby writes partial pages, so an intact record of a recycled
// segment can follow the last one that it has received.
func (r *reader) follows(previous, begin LSN) bool {
	if r.previous != 0 {
		return previous == r.previous
	}
	// A recycled record's link is at least a segment away, and a page's first record was written with its header.
	if begin-previous < LSN(r.SegmentSize) || begin == r.afterHeader(begin) {
		return true
	}
	earlier := reader{Dir: r.Dir, history: r.history}
	defer earlier.close()
	var length uint32
	switch segment := begin - begin%LSN(r.SegmentSize); {
	case previous >= begin || previous%recordAlignment != 0:
		return false
	case earlier.loadPage(previous.Page()) == nil:
		length = binary.NativeEndian.Uint32(earlier.page[previous%pageSize:])
	case earlier.loadPage(segment) == nil:
		// A checkpoint has removed the start of a record that is longer than a segment. Its rest begins this segment.
		previous = r.afterHeader(segment)
		length = uint32(earlier.remainder())
	default:
		return false
	}
	return roundUp(RecordEnd(previous, length, r.SegmentSize), recordAlignment) == begin
}

// scan returns the end of the last valid record between a record boundary and limit.
func (r *reader) scan(ctx context.Context, at, limit LSN) (LSN, error) {
	for at < limit && ctx.Err() == nil {
		end, err := r.readRecord(at)
		if errors.Is(err, errEndOfWAL) || end > limit {
			break
		}
		if err != nil {
			return 0, err
		}
		at = end
	}
	return at, context.Cause(ctx)
}

// maxBoundaryPages limits how far Boundary reads back, because it runs in health checks.
const maxBoundaryPages = 32

// Boundary returns the end of the last complete record up to a flush or receive LSN, or 0 if that is not nearby.
// PostgreSQL flushes and sends WAL up to the end of a record or of a page, so only the latter needs the files.
func (d Dir) Boundary(ctx context.Context, h History, at LSN) LSN {
	if at != at.Page() {
		return at
	}
	r := reader{Dir: d, history: h}
	defer r.close()
	for page := at; page > 0 && at-page < maxBoundaryPages*pageSize; {
		if page -= pageSize; r.loadPage(page) != nil {
			continue // The padding after a segment switch.
		}
		first := page
		if r.remainder() > 0 {
			first = roundUp(d.afterHeader(page)+r.remainder(), recordAlignment)
		}
		if first <= page+pageSize {
			end, err := r.scan(ctx, first, at)
			if err != nil {
				return 0
			}
			return end
		}
	}
	return 0
}

// IsIntact reports whether all complete records in a part of a history are valid.
func (d Dir) IsIntact(ctx context.Context, h History, part Span) bool {
	r := reader{Dir: d, history: h}
	defer r.close()
	end, err := r.scan(ctx, part.Begin, part.End)
	return err == nil && (end == part.End || (end != 0 && end == d.Boundary(ctx, h, part.End)))
}
