package connlimit

import (
	"encoding/binary"
	"errors"
	"net"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
)

// ServerCredentials returns the credentials for a gRPC server behind a [Listener], which has already done the
// handshake. The listener also counts gRPC's own rejections.
func ServerCredentials() credentials.TransportCredentials { return inside{} }

type inside struct {
	credentials.TransportCredentials
}

var errNotAdmitted = errors.New("the connection was not admitted by a listener of this package")

func (inside) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	g, ok := raw.(*Conn)
	if !ok {
		return nil, nil, errNotAdmitted
	}
	return &frameWatcher{Conn: g}, g.Info, nil
}

func (i inside) Clone() credentials.TransportCredentials { return i }

func (inside) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// frameWatcher scans outgoing HTTP/2 frames for rejections, because gRPC reports its limits only to the peer.
// Writes must not be concurrent.
type frameWatcher struct {
	*Conn
	start []byte // the relevant prefix of the current frame
	rest  int    // remaining bytes of that frame
}

const (
	frameHeader = 9
	frameStart  = frameHeader + 8 // a GOAWAY's error code is its second word
)

// Write implements net.Conn.
func (c *frameWatcher) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		if len(c.start) < frameHeader {
			n := min(frameHeader-len(c.start), len(rest))
			c.start = append(c.start, rest[:n]...)
			rest = rest[n:]
			if len(c.start) < frameHeader {
				break
			}
			c.rest = int(c.start[0])<<16 | int(c.start[1])<<8 | int(c.start[2])
		}
		n := min(c.rest, len(rest))
		c.start = append(c.start, rest[:min(n, frameStart-len(c.start))]...)
		c.rest = c.rest - n
		rest = rest[n:]
		if c.rest == 0 {
			if why, err := parseRefusal(c.start); err != nil {
				c.reject(why, err)
			}
			c.start = c.start[:0]
		}
	}
	return c.Conn.Write(b)
}

// parseRefusal returns the limit that a frame reports, or a nil error.
func parseRefusal(frame []byte) (why string, err error) {
	number := func(i int) http2.ErrCode { // the i-th word of the payload
		if at := frameHeader + 4*i; len(frame) >= at+4 {
			return http2.ErrCode(binary.BigEndian.Uint32(frame[at:]))
		}
		return http2.ErrCodeNo
	}
	switch kind := http2.FrameType(frame[3]); {
	case kind == http2.FrameGoAway && number(1) == http2.ErrCodeEnhanceYourCalm:
		return Pings, errors.New("too many pings")
	case kind == http2.FrameRSTStream && number(0) == http2.ErrCodeRefusedStream:
		return Calls, errors.New("too many calls at once on one connection")
	case kind == http2.FrameRSTStream && number(0) == http2.ErrCodeFrameSize:
		return Message, errors.New("a call with too large headers")
	}
	return "", nil
}
