package tds

import (
	"encoding/binary"
	"fmt"
	"math/big"
	"slices"
	"time"
	"unicode/utf16"
	"uuid"
)

// Kind is the type of a column.
type Kind uint8

// The kinds, with the Go values that they take besides nil, which is NULL.
const (
	Int      Kind = iota // int64
	BigInt               // int64
	Bit                  // bool
	Text                 // string: nvarchar(4000), or nvarchar(max) if one value is longer
	Numeric              // string of up to 25 digits: numeric(25,0), as LSNs are
	GUID                 // string: 00112233-4455-6677-8899-AABBCCDDEEFF
	DateTime             // time.Time, rounded to 1/300 s as SQL Server does
)

// Column is one column of a result.
type Column struct {
	Name string
	Kind Kind
}

// Result is the result of one statement: rows if it has columns, otherwise the number of affected rows.
type Result struct {
	Columns  []Column
	Rows     [][]any
	Affected int64
}

// Error is an error as SQL Server reports it.
type Error struct {
	Number       int32
	Class, State uint8
	Message      string
}

// Response is the answer to a request.
type Response struct {
	Results []Result
	Errors  []Error // sent last
	Drop    bool    // close the connection without a response
}

func (w *writer) writeResponse(server string, r Response, call bool) {
	const commandSelect, commandInsert, commandExecute = 0xC1, 0xC3, 0xE0
	done := byte(tokenDone)
	if call {
		done = tokenDoneInProc
	}
	for i, result := range r.Results {
		command, n := uint16(commandInsert), uint64(result.Affected)
		if result.Columns != nil {
			w.writeRows(result)
			command, n = commandSelect, uint64(len(result.Rows))
		}
		status := uint16(doneCount)
		if call || i < len(r.Results)-1 || len(r.Errors) > 0 {
			status |= doneMore
		}
		w.writeDone(done, status, command, n)
	}
	status := uint16(0)
	if len(r.Errors) > 0 {
		status = doneError
	}
	for _, e := range r.Errors {
		w.writeMessage(tokenError, server, e)
	}
	switch {
	case call:
		w.writeU8(tokenReturnStatus)
		w.writeU32(0)
		w.writeDone(tokenDoneProc, status, commandExecute, 0)
	case status != 0 || len(r.Results) == 0:
		w.writeDone(tokenDone, status, 0, 0)
	}
}

func (w *writer) writeRows(r Result) {
	long := make([]bool, len(r.Columns))
	for i, c := range r.Columns {
		if c.Kind != Text {
			continue
		}
		for _, row := range r.Rows {
			if s, ok := row[i].(string); ok && 2*len(utf16.Encode([]rune(s))) > largestShortValue {
				long[i] = true
			}
		}
	}
	w.writeU8(tokenColumns)
	w.writeU16(uint16(len(r.Columns)))
	for i, c := range r.Columns {
		const nullable = 1
		w.writeU32(0)
		w.writeU16(nullable)
		w.writeKind(c.Kind, long[i])
		w.writeText(c.Name)
	}
	for _, row := range r.Rows {
		w.writeU8(tokenRow)
		for i, c := range r.Columns {
			w.writeValue(c.Kind, long[i], row[i])
		}
	}
}

// The sizes of numeric(25,0).
const (
	numericDigits = 25
	numericBytes  = 12
)

func (w *writer) writeKind(k Kind, long bool) {
	switch k {
	case Int, BigInt:
		w.writeU8(typeInt)
		w.writeU8(byte(k.size()))
	case Bit:
		w.writeU8(typeBit)
		w.writeU8(1)
	case Text:
		w.writeU8(typeNVarChar)
		if long {
			w.writeU16(lengthPLP)
		} else {
			w.writeU16(largestShortValue)
		}
		w.writeBytes(collation())
	case Numeric:
		w.writeBytes([]byte{typeNumeric, numericBytes + 1, numericDigits, 0})
	case GUID:
		w.writeBytes([]byte{typeGUID, 16})
	case DateTime:
		w.writeBytes([]byte{typeDateTime, 8})
	}
}

func (k Kind) size() int {
	switch k {
	case Int:
		return 4
	default:
		return 8
	}
}

// writeValue writes one value. A value that does not fit its column is a programming error and panics: the server
// reports it to the client as error 50000.
func (w *writer) writeValue(k Kind, long bool, v any) {
	if k == Text {
		w.textValue(v, long)
		return
	}
	if v == nil {
		w.writeU8(0)
		return
	}
	switch k {
	case Int, BigInt:
		n := k.size()
		w.writeU8(byte(n))
		w.writeBytes(binary.LittleEndian.AppendUint64(nil, uint64(v.(int64)))[:n])
	case Bit:
		w.writeU8(1)
		if v.(bool) {
			w.writeU8(1)
		} else {
			w.writeU8(0)
		}
	case Numeric:
		w.writeNumeric(v.(string))
	case GUID:
		w.writeU8(16)
		w.writeBytes(encodeGUID(v.(string)))
	case DateTime:
		w.writeU8(8)
		w.dateTime(v.(time.Time))
	case Text:
	}
}

func (w *writer) textValue(v any, long bool) {
	if v == nil {
		if long {
			w.writeU64(plpNull)
		} else {
			w.writeU16(lengthNull)
		}
		return
	}
	b := toUCS2(v.(string))
	if !long {
		w.writeU16(uint16(len(b)))
		w.writeBytes(b)
		return
	}
	w.writeU64(plpUnknown)
	if len(b) > 0 {
		w.writeU32(uint32(len(b)))
		w.writeBytes(b)
	}
	w.writeU32(0)
}

func (w *writer) writeNumeric(digits string) {
	n, ok := new(big.Int).SetString(digits, 10)
	if !ok || len(n.Bytes()) > numericBytes {
		panic(fmt.Sprintf("%q is not a numeric(25,0)", digits))
	}
	big := n.FillBytes(make([]byte, numericBytes))
	w.writeU8(numericBytes + 1)
	if n.Sign() < 0 {
		w.writeU8(0)
	} else {
		w.writeU8(1)
	}
	for i := range big {
		w.writeU8(big[numericBytes-1-i])
	}
}

// encodeGUID returns a GUID in wire order: its first three groups are little-endian.
func encodeGUID(text string) []byte {
	b := uuid.MustParse(text)
	slices.Reverse(b[0:4])
	slices.Reverse(b[4:6])
	slices.Reverse(b[6:8])
	return b[:]
}

func (w *writer) dateTime(t time.Time) {
	t = t.UTC()
	midnight := time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
	days := midnight.Sub(time.Date(1900, 1, 1, 0, 0, 0, 0, time.UTC)) / (24 * time.Hour)
	w.writeU32(uint32(int32(days)))
	w.writeU32(uint32(t.Sub(midnight) * 300 / time.Second))
}
