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

// Commit is a complete transaction that begins at an offset of a file. The zero value means that none was found.
type Commit struct {
	GTID
	File   string
	Offset int64
}

// FindLastCommit returns the last complete transaction of a binlog. It finds none in a binlog that is encrypted or has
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
	// A server ID that the reader has never seen belongs to a stray file.
	if read.Has(c.GTID) || read[Source{c.Domain, c.Server}] == 0 {
		return nil
	}
	// A row can contain anything, including events. An error only ends the scan, as a corrupt event should.
	isInRow := false
	_ = scanTransactions([]string{c.File}, func(History) {}, func(t Transaction) {
		isInRow = isInRow || t.Start.Offset < c.Offset && c.Offset < t.End.Offset && read.Has(t.GTID)
	})
	if isInRow {
		return nil
	}
	return fmt.Errorf("%s is corrupt before its last commit, %v", c.File, c.GTID)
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
	checksummed, encrypted := head[formatEnd-algorithmFromEnd] != 0, head[formatEnd+4] == eventEncrypted
	return checksummed && !encrypted
}

// searchBackward returns a file's last complete transaction, or the zero value.
func searchBackward(f *os.File) (Commit, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return Commit{}, err
	}
	var lastKind byte // of the last event of the transaction that is being searched; 0 if none was found yet
	var lastBody []byte
	block := make([]byte, searchBlock+eventHeader+maxCommitQuerySize)
	for end := size; end > 0; end -= searchBlock {
		start := max(end-searchBlock, 0)
		n, err := f.ReadAt(block, start)
		if ignoreEOF(err) != nil {
			return Commit{}, err
		}
		for i := min(int(end-start), n) - 1; i >= 0; i-- {
			switch kind, body := parseBoundary(block[i:n]); {
			case kind == eventGTID:
				if isLastEvent(body[12], lastKind, lastBody) {
					return Commit{GTID: parseGTID(block[i:], body), File: f.Name(), Offset: start + int64(i)}, nil
				}
				lastKind = 0
			case kind != 0 && lastKind == 0:
				lastKind, lastBody = kind, slices.Clone(body)
			}
		}
	}
	return Commit{}, nil
}

// parseBoundary returns the event at the start of text, if it is intact and may begin or end a transaction. Otherwise
// kind is 0.
func parseBoundary(text []byte) (kind byte, body []byte) {
	if len(text) < eventHeader || text[4] != eventGTID && !mayEndTransaction(text[4]) {
		return 0, nil
	}
	length := int(binary.LittleEndian.Uint32(text[9:]))
	if length < eventHeader || length > min(len(text), eventHeader+maxCommitQuerySize) {
		return 0, nil
	}
	body = trimChecksum(text[:eventHeader], text[eventHeader:length])
	if len(body) == length-eventHeader || text[4] == eventGTID && len(body) < gtidBodySize {
		return 0, nil
	}
	return text[4], body
}
