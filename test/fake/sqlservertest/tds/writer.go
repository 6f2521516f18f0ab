package tds

import "encoding/binary"

// The response tokens.
const (
	tokenReturnStatus = 0x79
	tokenColumns      = 0x81
	tokenError        = 0xAA
	tokenLoginAck     = 0xAD
	tokenRow          = 0xD1
	tokenEnvironment  = 0xE3
	tokenDone         = 0xFD
	tokenDoneProc     = 0xFE
	tokenDoneInProc   = 0xFF
)

// The bits of a DONE token's status.
const (
	doneMore      = 0x01
	doneError     = 0x02
	doneCount     = 0x10
	doneAttention = 0x20
)

// The types of an ENVCHANGE token.
const (
	envDatabase   = 1
	envLanguage   = 2
	envPacketSize = 4
	envCollation  = 7
	envPartner    = 13
)

// collation returns SQL_Latin1_General_CP1_CI_AS.
func collation() []byte { return []byte{0x09, 0x04, 0xD0, 0x00, 0x34} }

// writer encodes a response.
type writer struct{ b []byte }

func (w *writer) writeU8(v byte)      { w.b = append(w.b, v) }
func (w *writer) writeU16(v uint16)   { w.b = binary.LittleEndian.AppendUint16(w.b, v) }
func (w *writer) writeU32(v uint32)   { w.b = binary.LittleEndian.AppendUint32(w.b, v) }
func (w *writer) writeU64(v uint64)   { w.b = binary.LittleEndian.AppendUint64(w.b, v) }
func (w *writer) writeBytes(v []byte) { w.b = append(w.b, v...) }

// writeText writes a B_VARCHAR: up to 255 characters.
func (w *writer) writeText(s string) {
	b := toUCS2(s)
	if len(b) > 2*255 {
		b = b[:2*255]
	}
	w.writeU8(byte(len(b) / 2))
	w.writeBytes(b)
}

// writeLongText writes a US_VARCHAR; SQL Server's messages have up to 2048 characters.
func (w *writer) writeLongText(s string) {
	b := toUCS2(s)
	if len(b) > 2*2048 {
		b = b[:2*2048]
	}
	w.writeU16(uint16(len(b) / 2))
	w.writeBytes(b)
}

// writeToken writes a token with a two-byte length.
func (w *writer) writeToken(kind byte, fill func(w *writer)) {
	var inner writer
	fill(&inner)
	w.writeU8(kind)
	w.writeU16(uint16(len(inner.b)))
	w.writeBytes(inner.b)
}

func (w *writer) writeEnvChange(kind byte, now, before string) {
	w.writeToken(tokenEnvironment, func(w *writer) {
		w.writeU8(kind)
		w.writeText(now)
		w.writeText(before)
	})
}

func (w *writer) writeMessage(token byte, server string, e Error) {
	w.writeToken(token, func(w *writer) {
		w.writeU32(uint32(e.Number))
		w.writeU8(e.State)
		w.writeU8(e.Class)
		w.writeLongText(e.Message)
		w.writeText(server)
		w.writeText("")
		w.writeU32(1)
	})
}

func (w *writer) writeDone(token byte, status, command uint16, rows uint64) {
	w.writeU8(token)
	w.writeU16(status)
	w.writeU16(command)
	w.writeU64(rows)
}
