package binlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// This file searches a binlog from its end, and recognizes events by their checksums. Unlike the server and scan.go, it
// can therefore find the transactions after a corrupt event.

const (
	// searchBlock is how many bytes are searched per read.
	searchBlock = 64 << 10
	// headSize covers a file's format event and the next event's header, in bytes.
	headSize = 1 << 10
)

// Commit is a transaction that has ended. The zero value means that none was found.
type Commit struct {
	GTID   // zero if the event that had it is corrupt
	File   string
	Offset int64 // of its last event
}

// FindLastCommit returns the last commit of a binlog. It finds none in a binlog that is encrypted or has
// no checksums.
func FindLastCommit(base string) (Commit, error) {
	files, err := Files(base)
	if err != nil {
		return Commit{}, err
	}
	for _, name := range slices.Backward(files) {
		c, err := searchFile(name)
		switch {
		case errors.Is(err, errNotSearchable):
			return Commit{}, nil
		case err != nil:
			return Commit{}, fmt.Errorf("read %s: %w", name, err)
		case c != Commit{}:
			return c, nil
		}
	}
	return Commit{}, nil
}

// CheckReached takes the history that a reader of the binlog has found, and fails if that reader has stopped before c.
func (c Commit) CheckReached(read History) error {
	if c.File == "" || (c.GTID != (GTID{}) && read.Has(c.GTID)) {
		return nil
	}
	// c proves no corruption if it is only row data inside a transaction that was read, or is in an intact stray file,
	// whose server ID the reader has never seen. An error ends the scan and leaves c unexplained.
	isExplained := false
	_ = scanTransactions([]string{c.File}, func(History) {}, func(t Transaction) {
		if t.Start.Offset < c.Offset && c.Offset < t.End.Offset {
			isExplained = read.Has(t.GTID) || read[Source{t.Domain, t.Server}] == 0
		}
	})
	if isExplained {
		return nil
	}
	return fmt.Errorf("%s is corrupt before its last commit, which ends at offset %d", c.File, c.Offset)
}

var errNotSearchable = errors.New("the file has no plain events with checksums")

func searchFile(name string) (Commit, error) {
	f, err := os.Open(name)
	if err != nil {
		return Commit{}, err
	}
	defer f.Close()
	head := make([]byte, headSize)
	n, err := f.ReadAt(head, 0)
	switch {
	case ignoreEOF(err) != nil:
		return Commit{}, err
	case n <= len(magic): // A crash has interrupted the server's start.
		return Commit{}, nil
	case !isSearchable(head[:n]):
		return Commit{}, errNotSearchable
	}
	return searchBackward(f)
}

// isSearchable reports whether a file that begins with head has unencrypted events with checksums.
func isSearchable(head []byte) bool {
	// The format event ends with the checksum algorithm (1 byte) and a checksum (4), even if checksums are off.
	const algorithmFromEnd = 5
	if len(head) < len(magic)+eventHeader || string(head[:len(magic)]) != magic {
		return false
	}
	formatEnd := len(magic) + int(binary.LittleEndian.Uint32(head[len(magic)+9:]))
	if formatEnd < eventHeader || formatEnd+eventHeader > len(head) {
		return false
	}
	checksummed := head[formatEnd-algorithmFromEnd] != 0
	encrypted := head[formatEnd+4] == eventEncrypted
	return checksummed && !encrypted
}

// boundary is an event that may end a transaction.
type boundary struct {
	kind   byte
	body   []byte
	offset int64
}

// searchBackward returns a file's last commit, or the zero value.
func searchBackward(f *os.File) (Commit, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return Commit{}, err
	}
	var later []boundary // up to the next GTID event, the last one first
	block := make([]byte, searchBlock+eventHeader+maxCommitQuerySize)
	for end := size; end > 0; end -= searchBlock {
		start := max(end-searchBlock, 0)
		n, err := f.ReadAt(block, start)
		if ignoreEOF(err) != nil {
			return Commit{}, err
		}
		for i := min(int(end-start), n) - 1; i >= 0; i-- {
			kind, body := parseBoundary(block[i:n])
			if kind == 0 {
				continue
			}
			if kind != eventGTID {
				later = append(later, boundary{kind: kind, body: slices.Clone(body), offset: start + int64(i)})
				continue
			}
			later = findEnds(body[12], later)
			switch {
			case len(later) == 1:
				return Commit{GTID: parseGTID(block[i:], body), File: f.Name(), Offset: later[0].offset}, nil
			case len(later) > 1:
				return Commit{File: f.Name(), Offset: later[0].offset}, nil
			}
		}
	}
	if ends := findEnds(0, later); len(ends) > 0 {
		return Commit{File: f.Name(), Offset: ends[0].offset}, nil
	}
	return Commit{}, nil
}

// findEnds keeps the events that end a transaction with those flags. More than one means that a GTID event is missing.
func findEnds(flags byte, events []boundary) []boundary {
	return slices.DeleteFunc(events, func(e boundary) bool { return !isLastEvent(flags, e.kind, e.body) })
}

// parseBoundary returns the event at the start of text, if it is intact and may begin or end a transaction. Otherwise
// kind is 0.
func parseBoundary(text []byte) (kind byte, body []byte) {
	if len(text) < eventHeader || (text[4] != eventGTID && !mayEndTransaction(text[4])) {
		return 0, nil
	}
	length := int(binary.LittleEndian.Uint32(text[9:]))
	if length < eventHeader || length > min(len(text), eventHeader+maxCommitQuerySize) {
		return 0, nil
	}
	body = trimChecksum(text[:eventHeader], text[eventHeader:length])
	if len(body) == length-eventHeader || (text[4] == eventGTID && len(body) < gtidBodySize) {
		return 0, nil
	}
	return text[4], body
}
