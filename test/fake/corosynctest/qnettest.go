package corosynctest

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// This file builds the messages of corosync-qdevice and checks a server's as strictly as that program does. It
// shares no code with package qnet. The client is node 1 of the cluster "lab", which also has a node 2.

// Message types that a server sends.
const (
	EchoReply = 9
	VoteInfo  = 14
)

// Votes.
const (
	ACK      = 1
	NACK     = 2
	noChange = 5
)

func encode(values ...any) (b []byte) {
	for _, value := range values {
		var err error
		if b, err = binary.Append(b, binary.BigEndian, value); err != nil {
			panic(err)
		}
	}
	return b
}

// Option encodes an option from values of fixed size.
func Option(kind uint16, values ...any) []byte {
	value := encode(values...)
	return encode(kind, uint16(len(value)), value)
}

// Message encodes a message.
func Message(kind uint16, sequence uint32, options ...[]byte) []byte {
	body := slices.Concat(slices.Concat(options...), Option(0, sequence))
	return encode(kind, uint32(len(body)), body)
}

// Preinit is the first message.
func Preinit() []byte { return Message(0, 1, Option(1, []byte("lab"))) }

// Init is the second message: ffsplit, a timeout of 3 s, and the lowest id wins. Options that are passed come first.
func Init(first ...[]byte) []byte {
	return Message(3, 2, slices.Concat(first...), Option(9, uint32(1)), Option(11, uint16(1)), Option(12, uint32(2400)),
		Option(13, uint32(1), uint64(1)), Option(21, uint8(1), uint32(0)))
}

func encodeNodes(ids ...uint32) (b []byte) {
	for _, id := range ids {
		b = append(b, Option(17, Option(9, id), Option(16, uint8(1)))...)
	}
	return b
}

// Config lists the configured nodes.
func Config(ids ...uint32) []byte { return Message(10, 3, Option(18, uint8(0)), encodeNodes(ids...)) }

// Membership announces a ring.
func Membership(ring uint64, ids ...uint32) []byte {
	return Message(10, 4, Option(18, uint8(2)), Option(13, uint32(1), ring), encodeNodes(ids...))
}

// Quorum reports whether the node is quorate.
func Quorum(quorate bool) []byte { return Message(10, 5, Option(18, uint8(3)), Option(20, quorate)) }

// Handshake returns all messages of a new connection. Each has one reply.
func Handshake(ring uint64, ids ...uint32) [][]byte {
	return [][]byte{Preinit(), Init(), Config(1, 2), Membership(ring, ids...), Quorum(true)}
}

// Echo is an echo request.
func Echo(sequence uint32) []byte { return Message(8, sequence) }

// Confirm confirms a vote.
func Confirm(sequence uint32) []byte { return Message(15, sequence) }

// Reply is a server's message.
type Reply struct {
	Type     uint16
	Sequence uint32
	Vote     uint8
	Ring     uint64
}

// ReadReply reads one message. It fails if the real client would exit, or if any message but VoteInfo has a vote.
func ReadReply(r io.Reader) (Reply, error) {
	var header struct{ Type, LengthHigh, Length uint16 }
	if err := binary.Read(r, binary.BigEndian, &header); err != nil {
		return Reply{}, err
	}
	body := make([]byte, header.Length)
	if _, err := io.ReadFull(r, body); err != nil {
		return Reply{}, err
	}
	options, rest := map[uint16][]byte{}, body
	for len(rest) >= 4 && len(rest) >= 4+int(binary.BigEndian.Uint16(rest[2:])) {
		end := 4 + binary.BigEndian.Uint16(rest[2:])
		options[binary.BigEndian.Uint16(rest)], rest = rest[4:end], rest[end:]
	}
	if header.LengthHigh != 0 || len(rest) > 0 || len(options[0]) != 4 || !isAcceptable(header.Type, options) {
		return Reply{}, fmt.Errorf("unacceptable message of type %d: %x", header.Type, body)
	}
	reply := Reply{Type: header.Type, Sequence: binary.BigEndian.Uint32(options[0])}
	if header.Type == VoteInfo {
		reply.Vote, reply.Ring = options[19][0], binary.BigEndian.Uint64(options[13][4:])
	}
	return reply, nil
}

func isAcceptable(kind uint16, options map[uint16][]byte) bool {
	isOneOf := func(option uint16, values ...byte) bool {
		return len(options[option]) == 1 && slices.Contains(values, options[option][0])
	}
	lists := func(option uint16, value byte) bool {
		return slices.ContainsFunc(slices.Collect(slices.Chunk(options[option], 2)), func(b []byte) bool {
			return slices.Equal(b, []byte{0, value})
		})
	}
	isSize := func(option uint16) bool {
		b := options[option]
		return len(b) == 4 && binary.BigEndian.Uint32(b) >= 32<<10 && binary.BigEndian.Uint32(b) <= 16<<20
	}
	hasRing := len(options[13]) == 12
	switch kind {
	case 1: // only an offer of TLS suits every client
		return isOneOf(2, 1) && isOneOf(3, 0, 1)
	case 4:
		return lists(6, 0) && lists(4, VoteInfo) && lists(5, 22) && lists(10, 1) && isSize(7) && isSize(8)
	case 11:
		return hasRing && isOneOf(18, 0, 1, 2, 3) && isOneOf(19, noChange)
	case VoteInfo:
		return hasRing && isOneOf(19, ACK, NACK)
	case 17:
		return hasRing && isOneOf(22, 1, 2) && isOneOf(19, noChange)
	}
	return kind == EchoReply
}
