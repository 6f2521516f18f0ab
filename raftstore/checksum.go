package raftstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// bbolt checksums only its two meta pages. A flipped bit elsewhere would make this node diverge from its peers,
// or invent a vote. So each entry, the term and the vote get their own checksum.
//
// Checksums are local: they are stripped on reading and never sent. Values from earlier releases have none and
// are accepted unchecked.

// checksumMark prefixes every checksum. No entry, term or candidate without a checksum ends like this.
const checksumMark = "\x00c1"

const checksumSize = len(checksumMark) + crc32.Size

func appendChecksum(to []byte, sum uint32) []byte {
	return binary.BigEndian.AppendUint32(append(to, checksumMark...), sum)
}

// splitChecksum splits off the trailing checksum, if there is one.
func splitChecksum(b []byte) (content []byte, sum uint32, found bool) {
	at := len(b) - checksumSize
	if at < 0 || string(b[at:at+len(checksumMark)]) != checksumMark {
		return b, 0, false
	}
	return b[:at], binary.BigEndian.Uint32(b[at+len(checksumMark):]), true
}

// checkedLog stores each entry's checksum in Extensions, raft's field for metadata.
type checkedLog struct{ raft.LogStore }

func entrySum(e *raft.Log, extensions []byte) uint32 {
	head := binary.BigEndian.AppendUint64(nil, e.Index)
	head = binary.BigEndian.AppendUint64(head, e.Term)
	head = append(head, byte(e.Type))
	head = binary.BigEndian.AppendUint64(head, uint64(len(extensions)))
	sum := crc32.Checksum(head, crcTable())
	sum = crc32.Update(sum, crcTable(), extensions)
	return crc32.Update(sum, crcTable(), e.Data)
}

func (l checkedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l checkedLog) StoreLogs(entries []*raft.Log) error {
	all := make([]*raft.Log, len(entries))
	for i, e := range entries {
		c := *e // raft's entry must not be modified
		c.Extensions = appendChecksum(bytes.Clone(e.Extensions), entrySum(e, e.Extensions))
		all[i] = &c
	}
	return l.LogStore.StoreLogs(all)
}

func (l checkedLog) GetLog(index uint64, e *raft.Log) error {
	if err := l.LogStore.GetLog(index, e); err != nil {
		return err
	}
	if e.Index != index {
		return fmt.Errorf("entry %d is %w: its stored index is %d", index, ErrDamaged, e.Index)
	}
	content, sum, found := splitChecksum(e.Extensions)
	if (found && sum != entrySum(e, content)) || (!found && len(e.Extensions) > 0) {
		return fmt.Errorf("entry %d is %w: its checksum is wrong", index, ErrDamaged)
	}
	e.Extensions = content
	if len(content) == 0 {
		e.Extensions = nil
	}
	return nil
}

// checkedStable stores the term and the vote, each followed by its checksum.
type checkedStable struct{ raft.StableStore }

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, crcTable()), crcTable(), value)
}

func withValueSum(key, value []byte) []byte {
	return appendChecksum(bytes.Clone(value), valueSum(key, value))
}

func (s checkedStable) Set(key, value []byte) error {
	return s.StableStore.Set(key, withValueSum(key, value))
}

func (s checkedStable) SetUint64(key []byte, value uint64) error {
	return s.Set(key, encodeNumber(value))
}

func (s checkedStable) Get(key []byte) ([]byte, error) {
	value, err := s.StableStore.Get(key)
	if err != nil {
		return nil, err
	}
	content, sum, found := splitChecksum(value)
	if found && sum != valueSum(key, content) {
		return nil, fmt.Errorf("%s is %w: its checksum is wrong", key, ErrDamaged)
	}
	// A corrupt mark stays in the value: a number is then too long, and a candidate matches no node.
	return content, nil
}

func (s checkedStable) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%s is %w: a number of %d bytes", key, ErrDamaged, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
