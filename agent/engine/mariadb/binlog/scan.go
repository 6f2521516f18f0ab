package binlog

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
)

// This file scans binlogs and relay logs without a running server. It decodes only GTIDs, transaction
// boundaries and database names; harmless.go decodes statements.

// Types of events (enum Log_event_type).
const (
	eventQuery     = 2
	eventStop      = 3
	eventRotate    = 4
	eventFormat    = 15
	eventXID       = 16
	eventTableMap  = 19
	eventGTID      = 162
	eventGTIDList  = 163
	eventEncrypted = 164
	eventXAPrepare = 38
	// eventCompressedQuery replaces eventQuery for longer statements if log_bin_compress is on.
	eventCompressedQuery = 165
	eventAnnotateRows    = 160
)

const (
	magic       = "\xfebin"
	eventHeader = 19 // timestamp 4, type 1, server id 4, length 4, next position 4, flags 2
	// gtidBodySize is the least size of a GTID event's body: sequence number 8, domain 4, flags 1.
	gtidBodySize = 13
	// Flags of a transaction that ends with its first query: DDL, and the second phase of an XA transaction.
	flagStandalone  = 1
	flagCompletedXA = 128
	// flagTransactional marks a transaction that can be rolled back completely.
	flagTransactional = 4
	// maxCommitQuerySize is an upper bound, in bytes, for a query event that contains COMMIT or ROLLBACK.
	maxCommitQuerySize = 4 << 10
)

// ErrEncrypted means that a log cannot be scanned because encrypt_binlog is on.
var ErrEncrypted = errors.New("the log is encrypted")

// ReadHistory returns the history of a binlog. files are oldest first. Each file begins with a list of earlier
// GTIDs and no transaction spans two files, so the last file is usually enough. Neither holds for a relay log.
//
// flushed omits the file's last transactions, which a standby's tables may lack after a power loss.
func ReadHistory(files []string) (all, flushed History, err error) {
	var earlier History
	found := flushTracker{all: History{}}
	for _, name := range slices.Backward(files) {
		err = scanTransactions([]string{name}, func(before History) { earlier = earlier.Merge(before) }, found.add)
		if err != nil || len(earlier)+len(found.all) > 0 {
			break
		}
	}
	return earlier.Merge(found.all), earlier.Merge(found.flushed), err
}

// flushDelay is how many seconds of commits a standby may have applied without flushing them. InnoDB flushes every
// second, but an applier that is catching up is faster than the primary was.
const flushDelay = 10

// flushTracker collects transactions, and keeps a copy that trails them by one to two flushDelays.
type flushTracker struct {
	all, pending, flushed History
	pendingAt             uint32
}

func (f *flushTracker) add(t Transaction) {
	f.pendingAt = min(f.pendingAt, t.Time) // One timestamp in the future must not stop the copy.
	if t.Time >= f.pendingAt+flushDelay {
		f.flushed, f.pending, f.pendingAt = f.pending, f.all.Merge(nil), t.Time
	}
	f.all.add(t.GTID)
}

// Location is a byte offset in one of a log's files.
type Location struct {
	File   int // index in the list of files that was read
	Offset int64
}

// Transaction is a complete transaction in a log.
type Transaction struct {
	GTID
	Start, End Location
	Size       uint64 // in bytes
	Time       uint32 // of the commit on the primary, in Unix seconds
	Schema     string // of the first table whose rows it changes
	// atomic is true if an applier commits it together with its GTID in gtid_slave_pos.
	atomic bool
	// afterFragment is true if an incomplete transaction precedes it.
	afterFragment bool
	// afterHole is true if it is the first after a file that is missing or has lost its end.
	afterHole bool
}

// scanTransactions reads files in order. It calls begin with each list of earlier GTIDs, and each with every complete
// transaction. A relay log rotates by size, so a transaction may span files. An incomplete one was never acknowledged.
func scanTransactions(files []string, begin func(History), each func(Transaction)) error {
	s := logScanner{begin: begin, each: each}
	return s.scanFiles(files)
}

func (s *logScanner) scanFiles(files []string) error {
	first := 0
	for first < len(files) && IsEmptied(files[first]) { // They are applied, and so no hole.
		first++
	}
	for i := first; i < len(files); i++ {
		name := files[i]
		if i > first && (!s.closed || !isNextFile(files[i-1], name)) {
			s.open = nil
			s.fragment = true
			s.hole = true
		}
		s.closed = false
		if err := s.scanFile(i, name); err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		if s.open != nil && s.flags&flagStandalone != 0 {
			s.split = append(s.split, s.open.GTID)
		}
	}
	return nil
}

// logScanner carries the open transaction from file to file.
type logScanner struct {
	begin func(History)
	each  func(Transaction)
	// event is optional. It gets each event of the open transaction, with the whole body of a query but no checksum.
	event func(kind byte, body []byte)

	open     *Transaction
	flags    byte // of the open transaction
	fragment bool // something incomplete was skipped since the last complete transaction
	closed   bool // the last event is one with which the server closes a file
	// hole is true if events may be missing since the last complete transaction. That is normal at the end of a log,
	// after a crash. damaged is the first file in which a transaction ends after a hole.
	hole    bool
	damaged string
	// orphaned is true if the last transaction that ended had lost its start in a hole.
	orphaned bool

	split []GTID // as in Relay
}

func (s *logScanner) scanFile(index int, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	err = s.scanEvents(index, name, bufio.NewReaderSize(f, 1<<20))
	if errors.Is(err, io.ErrUnexpectedEOF) { // A crash has torn the last event.
		s.open = nil
		s.fragment = true
		s.closed = false
		return nil
	}
	return err
}

func (s *logScanner) scanEvents(index int, name string, in *bufio.Reader) error {
	var head [eventHeader]byte
	if _, err := io.ReadFull(in, head[:len(magic)]); err != nil {
		return ignoreEOF(err)
	}
	if string(head[:len(magic)]) != magic {
		return errors.New("it is not a binary log")
	}
	at := Location{File: index, Offset: int64(len(magic))}
	for {
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return ignoreEOF(err)
		}
		kind := head[4]
		length := int(binary.LittleEndian.Uint32(head[9:])) - eventHeader
		if kind == eventEncrypted {
			return ErrEncrypted
		}
		body, err := s.readBody(in, kind, length)
		if err != nil {
			return err
		}
		start := at
		s.closed = kind == eventRotate || kind == eventStop
		at.Offset += int64(eventHeader + length)
		if s.open != nil {
			s.open.Size += uint64(eventHeader + length)
		}
		if s.open != nil && s.event != nil && kind != eventGTID {
			s.event(kind, trimChecksum(head[:], body))
		}
		switch {
		case kind == eventGTIDList:
			s.begin(parseGTIDList(body))
		case kind == eventGTID && length < gtidBodySize:
			return errors.New("a transaction has no GTID")
		case kind == eventGTID:
			s.fragment = s.fragment || s.open != nil
			s.open = &Transaction{
				GTID: parseGTID(head[:], body), Start: start, Size: uint64(eventHeader + length), afterFragment: s.fragment,
			}
			s.open.Time = binary.LittleEndian.Uint32(head[:])
			s.flags = body[12]
		case kind == eventTableMap && s.open != nil && s.open.Schema == "":
			s.open.Schema = parseSchema(body)
		case s.open != nil && isLastEvent(s.flags, kind, body):
			s.open.End = at
			s.open.atomic = kind == eventXID && s.flags&flagTransactional != 0
			s.endTransaction(name)
		case s.open == nil && s.hole && mayEndTransaction(kind):
			s.damaged = cmp.Or(s.damaged, name)
			s.orphaned = true
		}
	}
}

// endTransaction reports the open transaction, which ends in the named file.
func (s *logScanner) endTransaction(name string) {
	s.open.afterHole = s.hole
	if s.hole {
		s.damaged = cmp.Or(s.damaged, name)
	}
	s.each(*s.open)
	s.open = nil
	s.fragment = false
	s.hole = false
	s.orphaned = false
}

// damage returns an error if transactions go on after a hole.
func (s *logScanner) damage() error {
	if s.damaged == "" {
		return nil
	}
	return fmt.Errorf("a file before %s is missing or has lost its end", s.damaged)
}

func mayEndTransaction(kind byte) bool {
	return kind == eventXID || kind == eventXAPrepare || kind == eventQuery || kind == eventCompressedQuery
}

// isLastEvent reports whether an event is the last one of a transaction with those flags.
func isLastEvent(flags, kind byte, body []byte) bool {
	switch kind {
	case eventXID, eventXAPrepare:
		return true
	case eventQuery, eventCompressedQuery:
		return flags&(flagStandalone|flagCompletedXA) != 0 || (kind == eventQuery && endsTransaction(body))
	}
	return false
}

// readBody returns the body of an event that the scanner interprets, and skips that of any other.
func (s *logScanner) readBody(in *bufio.Reader, kind byte, length int) (body []byte, err error) {
	switch {
	case length < 0:
		err = io.EOF
	case kind == eventGTID, kind == eventGTIDList, kind == eventTableMap,
		kind == eventQuery && length <= maxCommitQuerySize,
		s.event != nil && (kind == eventQuery || kind == eventCompressedQuery):
		body = make([]byte, length)
		_, err = io.ReadFull(in, body)
	default:
		_, err = in.Discard(length)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}

// trimChecksum removes the CRC-32 that ends an event, unless binlog_checksum is NONE.
func trimChecksum(head, body []byte) []byte {
	end := len(body) - crc32.Size
	if end < 0 || binary.LittleEndian.Uint32(body[end:]) != crc32.ChecksumIEEE(slices.Concat(head, body[:end])) {
		return body
	}
	return body[:end]
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// endsTransaction reports whether a query event is a COMMIT or ROLLBACK. A checksum may follow the statement.
func endsTransaction(body []byte) bool {
	const checksum = 4
	for _, text := range [][]byte{body, body[:max(0, len(body)-checksum)]} {
		if bytes.HasSuffix(text, []byte("\x00COMMIT")) || bytes.HasSuffix(text, []byte("\x00ROLLBACK")) {
			return true
		}
	}
	return false
}

// parseSchema returns the database name in a table map event.
func parseSchema(body []byte) string {
	const start = 9 // table ID 6, flags 2, length of the name 1
	name, _, _ := bytes.Cut(body[min(start, len(body)):], []byte{0})
	return string(name)
}

// parseGTID decodes a GTID event.
func parseGTID(head, body []byte) GTID {
	le := binary.LittleEndian
	return GTID{Domain: le.Uint32(body[8:]), Server: le.Uint32(head[5:]), Sequence: le.Uint64(body)}
}

// parseGTIDList decodes a GTID list event, which holds the history at the start of a file.
func parseGTIDList(body []byte) History {
	before := History{}
	if len(body) < 4 {
		return before
	}
	n := int(binary.LittleEndian.Uint32(body) & (1<<28 - 1))
	for i := range n {
		at := 4 + 16*i
		if len(body) < at+16 {
			return before
		}
		entry := body[at:]
		before.add(GTID{
			Domain: binary.LittleEndian.Uint32(entry), Server: binary.LittleEndian.Uint32(entry[4:]),
			Sequence: binary.LittleEndian.Uint64(entry[8:]),
		})
	}
	return before
}
