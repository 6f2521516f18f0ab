package tds

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Login is a client's login request.
type Login struct {
	User, Password, Host, Application, Server, Database string
	Version                                             uint32 // of TDS
	packet                                              int
}

// Greeting is the response to a successful login.
type Greeting struct {
	Database string // the session's database
	Partner  string // name of the partner's instance, for a client that must reconnect; "" for none
}

// preloginResponse returns the response to PRELOGIN: version 16, and whether encryption follows.
func preloginResponse(encrypted bool) []byte {
	encryption := byte(encryptionNotSupported)
	if encrypted {
		encryption = encryptionOn
	}
	options := [][]byte{{16, 0, 0x0F, 0xA0, 0, 0}, {encryption}, {0}, {}, {0}}
	var head, data []byte
	begin := 5*len(options) + 1
	for kind, value := range options {
		head = append(head, byte(kind))
		head = binary.BigEndian.AppendUint16(head, uint16(begin+len(data)))
		head = binary.BigEndian.AppendUint16(head, uint16(len(value)))
		data = append(data, value...)
	}
	return append(append(head, 0xFF), data...)
}

// The offsets of LOGIN7's fields.
const (
	loginVersion     = 4
	loginPacketSize  = 8
	loginHost        = 36
	loginUser        = 40
	loginPassword    = 44
	loginApplication = 48
	loginServer      = 52
	loginDatabase    = 68
	loginFixed       = 94

	version8 = 0x08000000
)

var errLogin = errors.New("the login message is not well formed")

// parseLogin reads LOGIN7.
func parseLogin(b []byte) (Login, error) {
	if len(b) < loginFixed {
		return Login{}, fmt.Errorf("%w: %d bytes", errLogin, len(b))
	}
	var bad error
	field := func(at int) []byte {
		from := int(binary.LittleEndian.Uint16(b[at:]))
		to := from + 2*int(binary.LittleEndian.Uint16(b[at+2:]))
		switch {
		case from == to:
			return nil
		case from < loginFixed || to > len(b):
			bad = fmt.Errorf("%w: the field at %d is out of bounds", errLogin, at)
			return nil
		}
		return b[from:to]
	}
	secret := append([]byte(nil), field(loginPassword)...)
	for i, c := range secret {
		c ^= 0xA5
		secret[i] = c<<4 | c>>4
	}
	l := Login{
		User: fromUCS2(field(loginUser)), Password: fromUCS2(secret), Host: fromUCS2(field(loginHost)),
		Application: fromUCS2(field(loginApplication)), Server: fromUCS2(field(loginServer)),
		Database: fromUCS2(field(loginDatabase)),
		Version:  binary.LittleEndian.Uint32(b[loginVersion:]),
		packet:   standardPacket,
	}
	if n := binary.LittleEndian.Uint32(b[loginPacketSize:]); n >= 512 && n <= 32767 {
		l.packet = int(n)
	}
	return l, bad
}

// acceptResponse encodes the response to a successful login.
func (l Login) acceptResponse(g Greeting) []byte {
	var w writer
	w.writeEnvChange(envDatabase, g.Database, "master")
	w.writeToken(tokenEnvironment, func(w *writer) {
		w.writeU8(envCollation)
		w.writeU8(byte(len(collation())))
		w.writeBytes(collation())
		w.writeU8(0)
	})
	w.writeEnvChange(envLanguage, "us_english", "")
	if g.Partner != "" {
		w.writeEnvChange(envPartner, g.Partner, "")
	}
	w.writeToken(tokenLoginAck, func(w *writer) {
		const transactSQL = 1
		w.writeU8(transactSQL)
		if l.Version == version8 {
			w.writeBytes([]byte{8, 0, 0, 0})
		} else {
			w.writeBytes([]byte{0x74, 0, 0, 4})
		}
		w.writeText("Microsoft SQL Server")
		w.writeBytes([]byte{16, 0, 0x0F, 0xA0})
	})
	w.writeEnvChange(envPacketSize, fmt.Sprint(l.packet), fmt.Sprint(standardPacket))
	w.writeDone(tokenDone, 0, 0, 0)
	return w.b
}

// errorResponse encodes the response to a failed login or a malformed request.
func errorResponse(server string, errs []Error) []byte {
	var w writer
	for _, e := range errs {
		w.writeMessage(tokenError, server, e)
	}
	w.writeDone(tokenDone, doneError, 0, 0)
	return w.b
}
