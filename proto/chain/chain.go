// Package chain ties the events of a witness together, so that a reader of an export sees when one of them was
// removed, put in, moved or changed. A program in another language can do the same from this text alone.
//
// The hash of an event is SHA-256 over, in this order:
//
//   - the hash of the event before it, 32 bytes; 32 zeroes before the first event that has one
//   - each number as 8 bytes, big-endian: sequence, time in milliseconds since 1970, revision, epoch, the revision
//     that a change was based on
//   - each text as its length in bytes (8 bytes, big-endian) and the bytes: kind, pair, host, procedure, by, call,
//     from, request, outcome
//
// The names and sentences for people (pair_name, cause) are left out: a later release may word them better, and
// nodes of two releases must come to one hash.
package chain

import (
	"crypto/sha256"
	"encoding/binary"
)

// Hash is that of an event; zero for one that was recorded before every node knew of the chain.
type Hash [sha256.Size]byte

// Link holds the hashed fields of an event.
type Link struct {
	Sequence         uint64
	AtMs             int64
	Revision, Epoch  uint64
	BasedOn          uint64
	Kind, Pair, Host string
	Procedure, By    string
	Call, From       string
	Request, Outcome string
}

// Next is the hash of an event behind another.
func Next(previous Hash, l Link) Hash {
	b := append([]byte{}, previous[:]...)
	for _, n := range []uint64{l.Sequence, uint64(l.AtMs), l.Revision, l.Epoch, l.BasedOn} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	for _, s := range []string{
		l.Kind, l.Pair, l.Host, l.Procedure, l.By, l.Call, l.From, l.Request, l.Outcome,
	} {
		b = append(binary.BigEndian.AppendUint64(b, uint64(len(s))), s...)
	}
	return sha256.Sum256(b)
}
