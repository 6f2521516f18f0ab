package tds

import (
	"encoding/binary"
	"errors"
	"math"
	"unicode/utf16"
)

// errShort means that a message is truncated.
var errShort = errors.New("message is too short")

// reader decodes a message. After the first error it returns only zero values, so a parser checks once at the end.
type reader struct {
	b   []byte
	err error
}

func (r *reader) readBytes(n int) []byte {
	if r.err != nil || n < 0 || n > len(r.b) {
		r.fail(errShort)
		return nil
	}
	x := r.b[:n]
	r.b = r.b[n:]
	return x
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
	r.b = nil
}

func (r *reader) readU8() byte {
	if x := r.readBytes(1); x != nil {
		return x[0]
	}
	return 0
}

func (r *reader) readU16() uint16 {
	if x := r.readBytes(2); x != nil {
		return binary.LittleEndian.Uint16(x)
	}
	return 0
}

func (r *reader) readU32() uint32 {
	if x := r.readBytes(4); x != nil {
		return binary.LittleEndian.Uint32(x)
	}
	return 0
}

func (r *reader) readU64() uint64 {
	if x := r.readBytes(8); x != nil {
		return binary.LittleEndian.Uint64(x)
	}
	return 0
}

// clampLength caps a decoded length so that comparisons cannot overflow.
func clampLength(n uint64) int {
	if n > math.MaxInt32 {
		return -1
	}
	return int(n)
}

// readText reads a B_VARCHAR, a string with a one-byte length.
func (r *reader) readText() string { return fromUCS2(r.readBytes(2 * int(r.readU8()))) }

// fromUCS2 decodes UTF-16 and ignores a trailing odd byte.
func fromUCS2(b []byte) string {
	u := make([]uint16, len(b)/2)
	for i := range u {
		u[i] = binary.LittleEndian.Uint16(b[2*i:])
	}
	return string(utf16.Decode(u))
}

func toUCS2(s string) []byte {
	u := utf16.Encode([]rune(s))
	b := make([]byte, 0, 2*len(u))
	for _, c := range u {
		b = binary.LittleEndian.AppendUint16(b, c)
	}
	return b
}
