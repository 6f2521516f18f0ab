package identity

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Refusal returns the TLS alert in err with which the peer rejected the local certificate, or nil. Nodes and
// agents only ever send "bad certificate".
func Refusal(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return alert.Err
	}
	return nil
}

// Obstacle records why a connection failed. gRPC itself reports only a broken pipe, or nothing.
type Obstacle struct {
	mu  sync.Mutex
	err error // the first error; later ones result from it
}

// Note records the first non-nil error.
func (o *Obstacle) Note(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err = err
	}
}

// Forget clears the error before the next connection attempt.
func (o *Obstacle) Forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = nil
}

// Err returns the recorded error, or nil.
func (o *Obstacle) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// Noting wraps gRPC client credentials so that handshake failures are recorded in o. judge translates an error
// for the user, or returns nil to ignore it.
func (o *Obstacle) Noting(
	who credentials.TransportCredentials, judge func(error) error,
) credentials.TransportCredentials {
	return recordingCredentials{who, func(err error) { o.Note(judge(err)) }}
}

type recordingCredentials struct {
	credentials.TransportCredentials
	failed func(error)
}

func (n recordingCredentials) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := n.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		n.failed(err)
		return nil, nil, err
	}
	return &alertConn{c, n.failed}, info, nil
}

func (n recordingCredentials) Clone() credentials.TransportCredentials {
	return recordingCredentials{n.TransportCredentials.Clone(), n.failed}
}

// alertConn watches for a late rejection: in TLS 1.3 the server checks the client's certificate after the client
// has finished its handshake.
type alertConn struct {
	net.Conn
	failed func(error)
}

func (l *alertConn) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if Refusal(err) != nil {
		l.failed(err)
	}
	return n, err
}

// alertReadTimeout bounds the wait for the peer's alert after a failed write.
const alertReadTimeout = 100 * time.Millisecond

func (l *alertConn) Write(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	if err != nil && l.SetReadDeadline(clock.Now().Add(alertReadTimeout)) == nil {
		_, _ = l.Read(make([]byte, 1))
	}
	return n, err
}
