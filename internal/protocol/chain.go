package protocol

import (
	"crypto/sha256"
	"encoding/binary"
)

// This file links the events of a witness in a hash chain, so that the reader of an export can detect
// removed, inserted, reordered or modified events. This description is enough to implement it in another language.
//
// The hash of an event is SHA-256 over, in this order:
//
//   - the hash of the previous event, 32 bytes; 32 zero bytes for the first hashed event
//   - each number as 8 bytes, big-endian: sequence, time in milliseconds since 1970, revision, epoch, the
//     revision that a change was based on
//   - each string as its length in bytes (8 bytes, big-endian) and the bytes: kind, pair, host, procedure, by,
//     call, from, request, outcome
//
// Display texts (pair_name, cause) are excluded: a later release may reword them, and nodes of different releases
// must compute the same hash.

// ChainHash is the hash of an event. It is zero for events recorded before every node supported the chain.
type ChainHash [sha256.Size]byte

// ChainLink holds the hashed fields of an event.
type ChainLink struct {
	Sequence         uint64
	AtMs             int64
	Revision, Epoch  uint64
	BasedOn          uint64
	Kind, Pair, Host string
	Procedure, By    string
	Call, From       string
	Request, Outcome string
}

// NextChainHash returns the hash of an event, given the hash of its predecessor.
func NextChainHash(previous ChainHash, l ChainLink) ChainHash {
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
