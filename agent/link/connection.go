package link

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

	"github.com/witnessd/witnessd/agent/dial"
	"github.com/witnessd/witnessd/proto/identity"
)

// Keepalive of connections between partners, calling and called. A server that is called must allow pings at this rate
// (keepalive.EnforcementPolicy with a MinTime of at most KeepaliveMinTime), or gRPC ends the connection as
// abuse: by default it allows one in five minutes. gRPC's client does not ping more often than every 10 s.
//
// On Linux a connection is also given up when what was sent is not acknowledged for KeepaliveTimeout.
const (
	KeepaliveTime    = 10 * time.Second
	KeepaliveTimeout = 5 * time.Second
	KeepaliveMinTime = 5 * time.Second
)

// ReserveTime and ReserveTimeout are the same for sessions with the witness. Most of its pings are those of reserves:
// that the other node is silent is noticed by the answers that do not come. A busy one that is cut off for its silence
// has a handshake more to do. Pings grow rarer with the report interval, up to longestReserveTime.
const (
	ReserveTime    = 30 * time.Second
	ReserveTimeout = 10 * time.Second

	longestReserveTime = 2 * time.Minute
)

const (
	// openTimeout bounds the way to a machine that may be dead, and to an open stream with a partner.
	openTimeout = 3 * time.Second
	// turnTimeout bounds the way to an open stream with a node. When all agents come at once it serves one after the
	// other, and whoever begins anew makes it more work and stands at the end again. So it is longer than a node needs for
	// as many connections as a system keeps waiting (4,096): else those before this one would all have given up when their
	// turn comes, and nobody would ever get in. An agent turns from a hung node long before, see handshakeWait.
	turnTimeout = time.Minute
)

// connOptions say how a connection is kept: for how long a silent other side is borne, and who speaks gRPC.
type connOptions struct {
	open      time.Duration // until the stream is open
	pings     keepalive.ClientParameters
	newClient clientFunc // see WitnessOptions
}

func (w *Witness) withNodes() connOptions {
	w.mu.Lock()
	defer w.mu.Unlock()
	interval := min(ReserveTime+spreadIntervals*w.reportInterval, longestReserveTime)
	pings := keepalive.ClientParameters{Time: interval, Timeout: ReserveTimeout}
	return connOptions{turnTimeout, pings, w.options.NewClient}
}

func withPartners() connOptions {
	pings := keepalive.ClientParameters{Time: KeepaliveTime, Timeout: KeepaliveTimeout}
	return connOptions{open: openTimeout, pings: pings}
}

// client calls over what dial opens. Whoever closes that calls done afterwards.
func (o connOptions) client(
	ctx context.Context, endpoint string, dial dialFunc, who credentials.TransportCredentials,
) (client grpc.ClientConnInterface, done func(), err error) {
	if o.newClient == nil {
		c, err := grpc.NewClient(target(endpoint), dialOptions(dial, who, o.pings)...)
		return c, func() { _ = c.Close() }, err
	}
	conn, err := dial(ctx, endpoint)
	if err == nil {
		conn, _, err = who.ClientHandshake(ctx, endpoint, conn)
	}
	if err != nil {
		return nil, nil, err
	}
	return o.newClient(conn, o.pings.Time), func() { _ = conn.Close() }, nil
}

// target is an endpoint as gRPC takes it. gRPC parses it as a URL, so the % of an IPv6 zone must be escaped.
func target(endpoint string) string { return "passthrough:///" + url.PathEscape(endpoint) }

// connect opens a connection with one stream on it, has talk use it, and closes both when talk returns.
// Every try gets a connection of its own, so that nothing of an old one, a half-dead socket, a window, a
// back-off of gRPC's, outlives it.
//
// who proves this host's name there, and asks for that of the other side.
//
// talk must call opened in time, when the other side has shown that it takes part. It ends the stream with fail.
func connect[S any](
	ctx context.Context, endpoint string, dial dialFunc, who credentials.TransportCredentials, with connOptions,
	open func(context.Context, grpc.ClientConnInterface) (S, error),
	talk func(ctx context.Context, stream S, opened func(), fail context.CancelCauseFunc) error,
) error {
	outer := ctx
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	limit := time.AfterFunc(with.open, func() { fail(errNotOpened) })
	defer limit.Stop()

	sockets, obstacle := sockets{dial: dial}, &identity.Obstacle{}
	conn, done, err := with.client(ctx, endpoint, sockets.open, obstacle.Noting(who, judge))
	if err != nil {
		return instead(obstacle, err)
	}
	defer done()
	// Before that, because gRPC waits up to 5 s to say good-bye on a connection that takes nothing.
	defer sockets.close()

	stream, err := open(ctx, conn)
	if err == nil {
		err = talk(ctx, stream, func() { limit.Stop() }, fail)
	}
	cause := context.Cause(ctx)
	if cause == nil || errors.Is(cause, context.Canceled) || outer.Err() != nil {
		return instead(obstacle, err)
	}
	return instead(obstacle, cause) // gRPC only says that it was cancelled
}

const (
	window = 256 << 10
	buffer = 4 << 10
)

func dialOptions(
	dial dialFunc, who credentials.TransportCredentials, pings keepalive.ClientParameters,
) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(who),
		grpc.WithContextDialer(dial),
		grpc.WithKeepaliveParams(pings),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: turnTimeout}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage), grpc.WaitForReady(false)),
		grpc.WithDisableServiceConfig(),
		// Messages are small and few. With windows of a fixed size gRPC sends no ping of its own after each of them, and
		// with small buffers a connection costs either side little.
		grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
		grpc.WithReadBufferSize(buffer), grpc.WithWriteBufferSize(buffer),
	}
}

// clientFunc speaks gRPC on a connection whose handshake is over, and pings after so much silence.
type clientFunc = func(conn net.Conn, pingTime time.Duration) grpc.ClientConnInterface

// dialFunc opens a socket.
type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return dial.Context(ctx, "tcp", address)
}

var errClosed = errors.New("connection closed")

// sockets are those that gRPC has opened for one connection.
type sockets struct {
	dial dialFunc

	mu     sync.Mutex
	opened []net.Conn
	closed bool
}

func (s *sockets) open(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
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
		_ = conn.Close() // nobody is left who could do anything about it
	}
}

// pump sends what is put into the outbox until the stream ends.
func pump[T, Q, A any](
	ctx context.Context, stream grpc.BidiStreamingClient[Q, A], out outbox[T],
	message func(T) *Q, fail context.CancelCauseFunc,
) {
	for {
		select {
		case news := <-out:
			err := stream.Send(message(news))
			if err == nil {
				continue
			}
			if !errors.Is(err, io.EOF) { // which means that the receiver learns why
				fail(err)
			}
			return
		case <-ctx.Done():
			return
		}
	}
}
