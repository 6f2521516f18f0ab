package tds

import (
	"encoding/binary"
	"fmt"
)

// Param is a parameter. Value is nil, int64 or string.
type Param struct {
	Name  string // including the @; "" for a positional parameter
	Value any
}

// Request is a batch or a procedure call.
type Request struct {
	SQL       string // a batch, or what sp_executesql is to run
	Procedure string // called by its name, "" if SQL is to run
	Params    []Param
	// Reset is set when a pool reuses the connection. The session must return to its state after login.
	Reset bool
	// Call is set for a remote procedure call.
	Call bool
}

// parseRequest reads the body of a message that comes after the login.
func parseRequest(m message) (Request, error) {
	q := Request{Reset: m.status&statusReset != 0}
	r := &reader{b: m.body}
	if n := clampLength(uint64(r.readU32())); r.err == nil {
		// ALL_HEADERS: the length counts itself.
		r.readBytes(n - 4)
	}
	switch m.kind {
	case packetBatch:
		q.SQL = fromUCS2(r.b)
	case packetRPC:
		q.Call = true
		r.readCall(&q)
	default:
		return q, fmt.Errorf("unsupported packet type %d", m.kind)
	}
	return q, r.err
}

// readCall reads a remote procedure call.
func (r *reader) readCall(q *Request) {
	const byNumber, executeSQL = 0xFFFF, 10
	number := uint16(0)
	if n := r.readU16(); n == byNumber {
		number = r.readU16()
	} else {
		q.Procedure = fromUCS2(r.readBytes(2 * int(n)))
	}
	r.readU16() // option flags
	for len(r.b) > 0 {
		var p Param
		p.Name = r.readText()
		r.readU8() // status flags
		p.Value = r.readValue()
		q.Params = append(q.Params, p)
	}
	if q.Procedure != "" || r.err != nil {
		return
	}
	if number != executeSQL {
		r.fail(fmt.Errorf("unsupported procedure number %d", number))
		return
	}
	// sp_executesql: the text, the declaration of its parameters, their values.
	if len(q.Params) == 0 {
		r.fail(errShort)
		return
	}
	q.SQL, _ = q.Params[0].Value.(string)
	q.Params = q.Params[min(2, len(q.Params)):]
}

// The types of parameters and columns.
const (
	typeNull          = 0x1F
	typeGUID          = 0x24
	typeInt           = 0x26
	typeBit           = 0x68
	typeNumeric       = 0x6C
	typeDateTime      = 0x6F
	typeNVarChar      = 0xE7
	lengthPLP         = 0xFFFF
	lengthNull        = 0xFFFF
	plpNull           = 0xFFFFFFFFFFFFFFFF
	plpUnknown        = 0xFFFFFFFFFFFFFFFE
	sizeOfCollation   = 5
	largestShortValue = 8000
)

// readValue reads a parameter's type and its value. Clients of the fake send numbers and texts.
func (r *reader) readValue() any {
	switch t := r.readU8(); t {
	case typeNull:
		return nil
	case typeInt:
		r.readU8()
		return r.readNumber(r.readBytes(int(r.readU8())))
	case typeNVarChar:
		return r.readLong()
	default:
		r.fail(fmt.Errorf("unsupported parameter type 0x%X", t))
		return nil
	}
}

func (r *reader) readNumber(v []byte) any {
	switch len(v) {
	case 0:
		return nil
	case 1: // a tinyint has no sign
		return int64(v[0])
	case 2:
		return int64(int16(binary.LittleEndian.Uint16(v)))
	case 4:
		return int64(int32(binary.LittleEndian.Uint32(v)))
	case 8:
		return int64(binary.LittleEndian.Uint64(v))
	default:
		r.fail(fmt.Errorf("a number of %d bytes", len(v)))
		return nil
	}
}

func (r *reader) readLong() any {
	size := r.readU16()
	r.readBytes(sizeOfCollation)
	var v []byte
	if size == lengthPLP {
		if r.readU64() == plpNull {
			return nil
		}
		for n := r.readU32(); n != 0 && r.err == nil; n = r.readU32() {
			v = append(v, r.readBytes(clampLength(uint64(n)))...)
		}
	} else {
		n := r.readU16()
		if n == lengthNull {
			return nil
		}
		v = r.readBytes(int(n))
	}
	return fromUCS2(v)
}
