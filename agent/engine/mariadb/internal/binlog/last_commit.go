package binlog

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
)

// This file searches a binlog from its end, and recognizes events by their checksums. Unlike the server and scan.go, it
// can therefore find the transactions after a damaged event.

// searchBlock is how many bytes are searched per read.
const searchBlock = 64 << 10

// Commit is a complete transaction, and the file that has it.
type Commit struct {
	GTID
	File string
}

// FindCommitBeforeCrash returns the last complete transaction of a binlog, if the server has not closed its file. It
// finds none in a binlog that is encrypted or has no checksums.
func FindCommitBeforeCrash(base string) (Commit, error) {
	files, err := Files(base)
	if err != nil {
		return Commit{}, err
	}
	for _, name := range slices.Backward(files) {
		g, isEmpty, err := searchFile(name)
		if err != nil {
			return Commit{}, fmt.Errorf("read %s: %w", name, err)
		}
		if !isEmpty {
			return Commit{GTID: g, File: name}, nil
		}
	}
	return Commit{}, nil
}

// searchFile returns a file's last transaction if the file is in use. isEmpty is true if it is known to have none.
func searchFile(name string) (_ GTID, isEmpty bool, _ error) {
	f, err := os.Open(name)
	if err != nil {
		return GTID{}, false, err
	}
	defer f.Close()
	head := make([]byte, maxCommitQuerySize)
	n, err := f.ReadAt(head, 0)
	if ignoreEOF(err) != nil || !hasChecksums(head[:n]) {
		return GTID{}, n <= len(magic), ignoreEOF(err) // A crash can also interrupt a start.
	}
	g, err := findLastCommit(f)
	if g != (GTID{}) && head[flagsOffset]&flagInUse == 0 {
		return GTID{}, false, err
	}
	return g, g == GTID{}, err
}

// hasChecksums reports whether a file that begins with head has unencrypted events with checksums.
func hasChecksums(head []byte) bool {
	const algorithmFromEnd = 5 // The format event ends with the algorithm, and with a checksum in any case.
	if len(head) < len(magic)+eventHeader || string(head[:len(magic)]) != magic {
		return false
	}
	second := len(magic) + int(binary.LittleEndian.Uint32(head[len(magic)+9:]))
	return second >= eventHeader && second+4 < len(head) && head[second-algorithmFromEnd] != 0 &&
		head[second+4] != eventEncrypted
}

// findLastCommit returns the GTID of a file's last complete transaction, or the zero value.
func findLastCommit(f *os.File) (GTID, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return GTID{}, err
	}
	var lastKind byte // of the last event of the transaction that is being searched; 0 if none was found yet
	var lastBody []byte
	block := make([]byte, searchBlock+eventHeader+maxCommitQuerySize)
	for end := size; end > 0; end -= searchBlock {
		start := max(end-searchBlock, 0)
		n, err := f.ReadAt(block, start)
		if ignoreEOF(err) != nil {
			return GTID{}, err
		}
		for i := min(int(end-start), n) - 1; i >= 0; i-- {
			switch kind, body := parseBoundary(block[i:n]); {
			case kind == eventGTID:
				if s := (logScanner{flags: body[12]}); s.isLastEvent(lastKind, lastBody) {
					return parseGTID(block[i:], body), nil
				}
				lastKind = 0
			case kind != 0 && lastKind == 0:
				lastKind, lastBody = kind, slices.Clone(body)
			}
		}
	}
	return GTID{}, nil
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
