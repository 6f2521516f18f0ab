package qnet

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/corosync/vote"
)

// A message is its type (2 bytes), the length of the rest (4), and options in any order. An option is its type (2), its
// length (2) and a value. All numbers are big-endian.
const (
	headerBytes       = 6
	optionHeaderBytes = 4
)

// MaxMessageBytes limits a message with its header. The client exits if a server announces less.
const MaxMessageBytes = 32 << 10

// The message types in use. A reply has the type of its request plus one. Type 5, an error, would make the client exit.
const (
	msgPreinit    = 0
	msgStartTLS   = 2
	msgInit       = 3
	msgEcho       = 8
	msgNodeList   = 10
	msgVote       = 14
	msgVoteReply  = 15
	msgHeuristics = 16
)

// The option types in use.
const (
	optSequence     = 0
	optClusterName  = 1
	optTLS          = 2
	optCertRequired = 3
	optMessages     = 4
	optOptions      = 5
	optError        = 6
	optMaxRequest   = 7
	optMaxReply     = 8
	optNodeID       = 9
	optAlgorithms   = 10
	optAlgorithm    = 11
	optEchoInterval = 12
	optRing         = 13
	optNode         = 17
	optListKind     = 18
	optVote         = 19
	optQuorate      = 20
	optTieBreaker   = 21
	optHeuristics   = 22
)

// Values of options.
const (
	tlsOffered       = 1
	algorithmFFSplit = 1

	listFirstConfig   = 0
	listChangedConfig = 1
	listMembership    = 2
	listQuorum        = 3

	voteACK      = 1
	voteNACK     = 2
	voteNoChange = 5

	tieLowest  = 1
	tieHighest = 2
	tieNode    = 3

	heuristicsPass = 1
	heuristicsFail = 2
)

// Split returns the first message of a stream and what follows it. The message is nil while it is incomplete.
func Split(stream []byte) (message, rest []byte, err error) {
	if len(stream) < headerBytes {
		return nil, stream, nil
	}
	switch size := headerBytes + decodeUint(stream[2:headerBytes]); {
	case size > MaxMessageBytes:
		return nil, nil, fmt.Errorf("%w: a message of %d bytes", ErrProtocol, size)
	case size > uint64(len(stream)):
		return nil, stream, nil
	default:
		return stream[:size], stream[size:], nil
	}
}

type option struct {
	kind  uint64
	value []byte
}

// decoder reads the options of a message. It keeps the first error, and returns zeros for what it cannot read.
type decoder struct {
	options []option
	err     error
}

func newDecoder(body []byte) *decoder {
	d := &decoder{}
	for len(body) >= optionHeaderBytes {
		end := optionHeaderBytes + int(decodeUint(body[2:optionHeaderBytes]))
		if end > len(body) {
			break
		}
		d.options = append(d.options, option{decodeUint(body[:2]), body[optionHeaderBytes:end]})
		body = body[end:]
	}
	d.require(len(body) == 0, ErrProtocol, "a truncated option")
	return d
}

// require records an error unless ok is true.
func (d *decoder) require(ok bool, kind error, format string, args ...any) {
	if !ok && d.err == nil {
		d.err = fmt.Errorf("%w: %s", kind, fmt.Sprintf(format, args...))
	}
}

// findValue returns the value of an option, or nil.
func (d *decoder) findValue(kind uint64) []byte {
	for _, o := range d.options {
		if o.kind == kind {
			return o.value
		}
	}
	return nil
}

func (d *decoder) readBytes(kind uint64, size int) []byte {
	if value := d.findValue(kind); len(value) == size {
		return value
	}
	d.require(false, ErrProtocol, "no option %d of %d bytes", kind, size)
	return make([]byte, size)
}

func (d *decoder) readUint(kind uint64, size int) uint64 { return decodeUint(d.readBytes(kind, size)) }

func (d *decoder) readRing() vote.Ring {
	value := d.readBytes(optRing, 12)
	return vote.Ring{Node: uint32(decodeUint(value[:4])), Number: decodeUint(value[4:])}
}

func (d *decoder) readNodeIDs() (ids []uint32) {
	for _, o := range d.options {
		if o.kind == optNode {
			node := newDecoder(o.value)
			ids = append(ids, uint32(node.readUint(optNodeID, 4)))
			d.require(node.err == nil, ErrProtocol, "a node without an id")
		}
	}
	d.require(len(ids) <= vote.MaxNodes, ErrProtocol, "a list of %d nodes", len(ids))
	return ids
}

func (d *decoder) readHeuristics() vote.Heuristics {
	if d.findValue(optHeuristics) == nil {
		return vote.HeuristicsNone
	}
	result := d.readUint(optHeuristics, 1)
	if result == heuristicsPass {
		return vote.HeuristicsPass
	}
	d.require(result == heuristicsFail, ErrProtocol, "heuristics result %d", result)
	return vote.HeuristicsFail
}

func encodeMessage(kind, sequence uint64, options ...option) []byte {
	var body []byte
	for _, o := range append([]option{uintOption(optSequence, 4, sequence)}, options...) {
		body = appendUint(appendUint(body, 2, o.kind), 2, uint64(len(o.value)))
		body = append(body, o.value...)
	}
	return append(appendUint(appendUint(nil, 2, kind), 4, uint64(len(body))), body...)
}

func uintOption(kind uint64, size int, n uint64) option {
	return option{kind, appendUint(nil, size, n)}
}

func ringOption(r vote.Ring) option {
	return option{optRing, appendUint(appendUint(nil, 4, uint64(r.Node)), 8, r.Number)}
}

// rangeOption lists the numbers from 0 to last.
func rangeOption(kind, last uint64) option {
	o := option{kind: kind}
	for n := range last + 1 {
		o.value = appendUint(o.value, 2, n)
	}
	return o
}

func appendUint(b []byte, size int, n uint64) []byte {
	for i := size - 1; i >= 0; i-- {
		b = append(b, byte(n>>(8*i)))
	}
	return b
}

func decodeUint(b []byte) (n uint64) {
	for _, digit := range b {
		n = n<<8 | uint64(digit)
	}
	return n
}
