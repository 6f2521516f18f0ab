package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/resolver"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// Keepalive of connections between partners, for client and server. The server must allow pings at this rate (a
// keepalive.EnforcementPolicy with a MinTime of at most KeepaliveMinTime), or gRPC closes the connection: by
// default it allows one ping in five minutes. gRPC's client pings at most every 10 s. On Linux a connection is
// also closed when sent data stays unacknowledged for KeepaliveTimeout.
const (
	KeepaliveTime    = 10 * time.Second
	KeepaliveTimeout = 5 * time.Second
	KeepaliveMinTime = 5 * time.Second
)

const (
	// OpenTimeout bounds a TCP connect, and opening a stream to a partner.
	OpenTimeout = 3 * time.Second
	// NodeOpenTimeout bounds opening a stream to a node. In a reconnect storm a node serves agents in order, and a
	// retry adds work and goes to the back of the queue. So the timeout exceeds the time to drain a full listen
	// backlog (4,096); otherwise every agent would give up before its turn. Other nodes are dialed much sooner;
	// see handshakeWait.
	NodeOpenTimeout = time.Minute
)

// ConnOptions holds a connection's timeouts and its gRPC implementation.
type ConnOptions struct {
	Open      time.Duration // until the stream is open
	Pings     keepalive.ClientParameters
	NewClient ClientFunc // see WitnessOptions
}

// WithPartners returns the options for a connection to a partner.
func WithPartners() ConnOptions {
	pings := keepalive.ClientParameters{Time: KeepaliveTime, Timeout: KeepaliveTimeout}
	return ConnOptions{Open: OpenTimeout, Pings: pings}
}

// openClient returns a gRPC client over dial. The caller closes the socket and then calls done.
func (o ConnOptions) openClient(
	ctx context.Context, endpoint string, dial DialFunc, who credentials.TransportCredentials,
) (client grpc.ClientConnInterface, done func(), err error) {
	if o.NewClient == nil {
		c, err := grpc.NewClient(grpcTarget(endpoint), dialOptions(dial, who, o.Pings)...)
		return c, func() { _ = c.Close() }, err
	}
	conn, err := dial(ctx, endpoint)
	if err == nil {
		conn, _, err = who.ClientHandshake(ctx, endpoint, conn)
	}
	if err != nil {
		return nil, nil, err
	}
	return o.NewClient(conn, o.Pings.Time), func() { _ = conn.Close() }, nil
}

// grpcTarget converts an endpoint to a gRPC target. That is a URL, so the % of an IPv6 zone must be escaped.
func grpcTarget(endpoint string) string { return "passthrough:///" + url.PathEscape(endpoint) }

// RunConnection opens a connection with one stream, runs talk on it, and closes both. Each attempt has a new
// connection, so no half-dead socket, flow-control window or gRPC backoff carries over.
//
// who authenticates both sides. talk must call opened before the open timeout, once the peer has responded. It
// can abort the stream with fail.
func RunConnection[S any](
	ctx context.Context, endpoint string, dial DialFunc, who credentials.TransportCredentials, with ConnOptions,
	open func(context.Context, grpc.ClientConnInterface) (S, error),
	talk func(ctx context.Context, stream S, opened func(), fail context.CancelCauseFunc) error,
) error {
	outer := ctx
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	limit := time.AfterFunc(with.Open, func() { fail(errNotOpened) })
	defer limit.Stop()

	sockets := sockets{dial: dial}
	obstacle := &identity.Obstacle{}
	conn, done, err := with.openClient(ctx, endpoint, sockets.open, obstacle.Noting(who, explainHandshake))
	if err != nil {
		return preferTLSError(obstacle, err)
	}
	defer done()
	// Close the sockets first: gRPC waits up to 5 s to send GOAWAY on a blocked connection.
	defer sockets.close()

	stream, err := open(ctx, conn)
	if err == nil {
		err = talk(ctx, stream, func() { limit.Stop() }, fail)
	}
	cause := context.Cause(ctx)
	if cause == nil || errors.Is(cause, context.Canceled) || outer.Err() != nil {
		return preferTLSError(obstacle, err)
	}
	return preferTLSError(obstacle, cause) // gRPC only reports a cancellation
}

const (
	window = 256 << 10
	buffer = 4 << 10
)

func dialOptions(
	dial DialFunc, who credentials.TransportCredentials, pings keepalive.ClientParameters,
) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(who),
		grpc.WithContextDialer(dial),
		grpc.WithKeepaliveParams(pings),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: NodeOpenTimeout}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage), grpc.WaitForReady(false)),
		grpc.WithDisableServiceConfig(),
		// Messages are small and few. Fixed window sizes keep gRPC from sending a ping after each one, and small
		// buffers save memory on both sides.
		grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
		grpc.WithReadBufferSize(buffer), grpc.WithWriteBufferSize(buffer),
	}
}

// ClientFunc runs gRPC on a connection after its handshake, and pings after pingTime of inactivity.
type ClientFunc = func(conn net.Conn, pingTime time.Duration) grpc.ClientConnInterface

// DialFunc opens a socket.
type DialFunc = func(ctx context.Context, address string) (net.Conn, error)

// DialTCP is the default DialFunc.
func DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return socket.Dial(ctx, "tcp", address)
}

var errClosed = errors.New("connection closed")

// sockets tracks the sockets that gRPC has opened for one connection.
type sockets struct {
	dial DialFunc

	mu     sync.Mutex
	opened []net.Conn
	closed bool
}

func (s *sockets) open(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, OpenTimeout)
	defer cancel()
	conn, err := s.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(errClosed, conn.Close())
	}
	s.opened = append(s.opened, conn)
	return conn, nil
}

func (s *sockets) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, conn := range s.opened {
		_ = conn.Close() // nothing can be done about an error
	}
}

// SendLoop sends queued messages until the stream ends.
func SendLoop[T, Q, A any](
	ctx context.Context, stream grpc.BidiStreamingClient[Q, A], out Outbox[T],
	message func(T) *Q, fail context.CancelCauseFunc,
) {
	for {
		select {
		case news := <-out:
			err := stream.Send(message(news))
			if err == nil {
				continue
			}
			if !errors.Is(err, io.EOF) { // after EOF, Recv returns the cause
				fail(err)
			}
			return
		case <-ctx.Done():
			return
		}
	}
}

// CallOnce makes one call on a connection of its own.
func CallOnce(
	ctx context.Context, endpoint string, dial DialFunc, who credentials.TransportCredentials,
	call func(context.Context, *grpc.ClientConn) error,
) error {
	obstacle := &identity.Obstacle{}
	conn, err := grpc.NewClient(grpcTarget(endpoint),
		dialOptions(dial, obstacle.Noting(who, explainHandshake), WithPartners().Pings)...)
	if err != nil {
		return err
	}
	defer conn.Close() // does not affect the result
	ctx, cancel := context.WithTimeout(ctx, 2*OpenTimeout)
	defer cancel()
	return preferTLSError(obstacle, call(ctx, conn))
}

// DialWith returns DialTCP with a resolver. gRPC dials with its own context, which carries none.
func DialWith(names *resolver.Resolver) DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		return DialTCP(resolver.NewContext(ctx, names), address)
	}
}
