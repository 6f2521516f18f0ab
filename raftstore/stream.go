package raftstore

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A StreamLayer carries the connections between the nodes.
//
// Addr is the advertised address. It appears in votes and in the result of Leader.
//
// Handshakes, as for TLS, must run outside Accept, so that an idle client blocks no other. The layer should limit
// unauthenticated peers: each accepted connection costs a quarter of a megabyte.
type StreamLayer interface {
	net.Listener
	Dial(address string, timeout time.Duration) (net.Conn, error)
}

// ListenTCP listens on one address and advertises another, as needed with a wildcard address or NAT. An empty
// advertised address defaults to the listener's.
func ListenTCP(listen, advertised string) (StreamLayer, error) {
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return nil, fmt.Errorf("listen for the other nodes: %w", err)
	}
	if advertised == "" {
		advertised = l.Addr().String()
	}
	if err := checkDialable(advertised); err != nil {
		return nil, errors.Join(fmt.Errorf("advertised address %s: %w", advertised, err), l.Close())
	}
	return &tcpLayer{Listener: l, advertised: advertised}, nil
}

func checkDialable(address string) error {
	host, port, err := net.SplitHostPort(address)
	switch ip := net.ParseIP(host); {
	case err != nil:
		return err
	case host == "", ip != nil && ip.IsUnspecified():
		return errors.New("other nodes cannot dial it: name a host")
	case port == "0", port == "":
		return errors.New("other nodes cannot dial it: name a port")
	}
	return nil
}

type tcpLayer struct {
	net.Listener
	advertised string
}

func (l *tcpLayer) Dial(address string, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", address, timeout)
}

// Addr leaves a host name unresolved, because its IP address may change.
func (l *tcpLayer) Addr() net.Addr { return namedAddr(l.advertised) }

type namedAddr string

func (namedAddr) Network() string  { return "tcp" }
func (a namedAddr) String() string { return string(a) }

// streams adapts a StreamLayer to raft, and closes all of its connections on Close. Raft's transport does not
// track accepted connections, so their goroutines would live as long as the peer.
type streams struct {
	StreamLayer

	mu     sync.Mutex
	open   map[net.Conn]struct{}
	closed bool
}

func newStreams(layer StreamLayer) *streams {
	return &streams{StreamLayer: layer, open: make(map[net.Conn]struct{})}
}

func (s *streams) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return s.trackConn(c)
}

func (s *streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.StreamLayer.Dial(string(address), timeout)
	if err != nil {
		return nil, dialError{err}
	}
	return s.trackConn(c)
}

// dialError is a failure to open a connection, as opposed to the failure of a pooled one.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

func (s *streams) trackConn(c net.Conn) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	s.open[c] = struct{}{}
	return &stream{Conn: c, of: s}, nil
}

func (s *streams) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	err := s.StreamLayer.Close()
	for c := range s.open {
		err = errors.Join(err, c.Close())
	}
	clear(s.open)
	return err
}

type stream struct {
	net.Conn
	of       *streams
	deadline time.Time // of the request in progress; zero on an accepted connection
}

const (
	// slowestLink is the throughput, in bytes per second, at which a node still catches up.
	slowestLink = 8 << 10
	// maxUnsent is how many written bytes kernels may hold for one connection. It bounds the wait for a dead node.
	maxUnsent = 8 << 20
)

// transferTime returns the time to send the given bytes over the slowest link. It is zero for heartbeats and
// other small messages.
func transferTime(bytes int) time.Duration {
	return time.Duration(bytes>>10) * time.Second / (slowestLink >> 10)
}

// SetDeadline is called by raft once for each request that it sends, on the goroutine that then writes it.
func (c *stream) SetDeadline(deadline time.Time) error {
	c.deadline = deadline
	return c.Conn.SetDeadline(deadline)
}

// Write extends the request's deadline by the time that the bytes may take. Raft allows any batch of entries one RPC
// timeout and sends the same batch again after it, so a node on a slow link would never catch up.
func (c *stream) Write(p []byte) (int, error) {
	if extra := transferTime(len(p)); extra > 0 && !c.deadline.IsZero() {
		room := clock.Now().Add(transferTime(maxUnsent)).Sub(c.deadline)
		if err := c.SetDeadline(c.deadline.Add(max(0, min(extra, room)))); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(p)
}

func (c *stream) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c.Conn)
	c.of.mu.Unlock()
	return c.Conn.Close()
}
