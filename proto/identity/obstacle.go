package identity

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/clock"
)

// Refusal is a peer's no to this party's certificate, if that is what an error of a connection says; nil: it says
// something else. Our own parties give no other reason than "bad certificate".
func Refusal(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return alert.Err
	}
	return nil
}

// Obstacle is why two parties have no connection: of that gRPC passes on a broken pipe, or nothing.
type Obstacle struct {
	mu  sync.Mutex
	err error // the first: what follows comes of it
}

// Note remembers an error, unless there is one already; nil is none.
func (o *Obstacle) Note(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err = err
	}
}

// Forget makes room for what keeps the next attempt from coming about, where one client makes several.
func (o *Obstacle) Forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = nil
}

// Err is what was noted; nil: nothing.
func (o *Obstacle) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// Noting are the credentials of a gRPC client that note here why the two sides did not come to terms. judge says what
// an error means to whoever reads it, or nil if it is no matter of his.
func (o *Obstacle) Noting(
	who credentials.TransportCredentials, judge func(error) error,
) credentials.TransportCredentials {
	return noting{who, func(err error) { o.Note(judge(err)) }}
}

type noting struct {
	credentials.TransportCredentials
	failed func(error)
}

func (n noting) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := n.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		n.failed(err)
		return nil, nil, err
	}
	return &listening{c, n.failed}, info, nil
}

func (n noting) Clone() credentials.TransportCredentials {
	return noting{n.TransportCredentials.Clone(), n.failed}
}

// listening is a connection on which the peer may still refuse this party's certificate: with TLS 1.3 it looks at it
// when the handshake is over here.
type listening struct {
	net.Conn
	failed func(error)
}

func (l *listening) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if Refusal(err) != nil {
		l.failed(err)
	}
	return n, err
}

// lastWords is how long a connection that takes nothing any more has for saying why.
const lastWords = 100 * time.Millisecond

func (l *listening) Write(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	if err != nil && l.SetReadDeadline(clock.Now().Add(lastWords)) == nil {
		_, _ = l.Read(make([]byte, 1))
	}
	return n, err
}
