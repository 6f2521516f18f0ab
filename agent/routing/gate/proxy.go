package gate

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A gate identifies itself to the partner's gate with an application-specific PROXY protocol TLV, which holds a
// format version and the instance's name.
const (
	gateTLV   = proxyproto.PP2Type(0xE0)
	gateGreet = "witness-gate 1 "
)

// Limits for the PROXY header on connections from the partner's host. A gate sends it in the first packet, but a
// busy host may read it late, and a missed header would reach the database as client data. A peer that sends
// nothing for this long is a client waiting for a server greeting; PostgreSQL and SQL Server clients send first.
const (
	signatureTimeout = time.Second
	headerTimeout    = 2 * time.Second
	maxHeaderLength  = 1024
)

// buildPreamble returns the bytes to send to the server before relaying.
func (g *Gate) buildPreamble(n pendingClient, w *activeRoute) ([]byte, error) {
	if w.local && !g.o.ProxyProtocol {
		return n.first, nil
	}
	source := n.client
	destination := n.to
	if w.local {
		source, destination = n.addressesForDatabase()
	}
	h := proxyproto.HeaderProxyFromAddrs(2, source, destination)
	if !w.local {
		err := h.SetTLVs([]proxyproto.TLV{{Type: gateTLV, Value: []byte(gateGreet + g.o.Instance)}})
		if err != nil {
			return nil, fmt.Errorf("build the PROXY header for the partner's gate: %w", err)
		}
	}
	b, err := h.Format()
	if err != nil {
		return nil, fmt.Errorf("write a PROXY header for the client %v: %w", n.client, err)
	}
	return append(b, n.first...), nil
}

var errNoClient = errors.New("the PROXY header from the partner's gate has no client address")

// readGateHeader consumes the header of the partner's gate, if any. Other bytes that it reads are kept as client
// data.
func (n *pendingClient) readGateHeader() error {
	defer n.conn.SetReadDeadline(time.Time{}) //nolint:errcheck // a broken connection is found by its reader
	r := bufio.NewReaderSize(n.conn, maxHeaderLength)
	h := peekHeader(n.conn, r)
	if h != nil && isGate(h) {
		client, to, ok := h.TCPAddrs()
		if h.Command != proxyproto.PROXY || !ok {
			return errNoClient
		}
		n.client = client
		n.to = to
		n.fromGate = true
		if _, err := r.Discard(headerLength(r)); err != nil {
			return err
		}
	}
	if rest := r.Buffered(); rest > 0 {
		b, err := r.Peek(rest)
		if err != nil {
			return err
		}
		n.first = bytes.Clone(b)
	}
	return nil
}

// peekHeader returns the PROXY header at the start of r, or nil if there is none. It consumes no input.
func peekHeader(c net.Conn, r *bufio.Reader) *proxyproto.Header {
	_ = c.SetReadDeadline(clock.Now().Add(signatureTimeout))
	// Byte by byte, because a client may send less than a signature and then wait.
	for have := 0; have < len(proxyproto.SIGV2); {
		if _, err := r.Peek(have + 1); err != nil {
			return nil
		}
		have = min(r.Buffered(), len(proxyproto.SIGV2))
		if b, _ := r.Peek(have); !bytes.HasPrefix(proxyproto.SIGV2, b) {
			return nil
		}
	}
	_ = c.SetReadDeadline(clock.Now().Add(headerTimeout))
	if _, err := r.Peek(fixedLength); err != nil {
		return nil
	}
	b, err := r.Peek(headerLength(r))
	if err != nil {
		return nil
	}
	h, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(b), maxHeaderLength))
	if err != nil {
		return nil
	}
	return h
}

// fixedLength is the size of a header's fixed part: the signature, two type bytes and a two-byte length.
const fixedLength = 16

// headerLength returns the total length of the header that starts in r.
func headerLength(r *bufio.Reader) int {
	b, err := r.Peek(fixedLength)
	if err != nil {
		return 0
	}
	return fixedLength + int(binary.BigEndian.Uint16(b[fixedLength-2:]))
}

func isGate(h *proxyproto.Header) bool {
	list, err := h.TLVs()
	if err != nil {
		return false
	}
	for _, t := range list {
		if t.Type == gateTLV && bytes.HasPrefix(t.Value, []byte(gateGreet)) {
			return true
		}
	}
	return false
}
