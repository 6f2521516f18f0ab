package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/witnessd/witnessd/proto/identity"
)

// peers keeps a connection to each node that this one has passed something on to.
type peers struct {
	address     func(node string) string
	dial        func(ctx context.Context, address string) (net.Conn, error)
	credentials credentials.TransportCredentials

	mu     sync.Mutex
	conns  map[string]*peerConn // by address
	closed bool
}

// peerConn is a connection that comes about again and again, and why it does not at the moment.
type peerConn struct {
	*grpc.ClientConn
	obstacle *identity.Obstacle
}

func (s *Server) newPeers(o Options) *peers {
	return &peers{
		address: s.apiAddress, dial: o.Dial, credentials: o.Identity.Dialer(identity.Only(identity.Node)),
		conns: make(map[string]*peerConn),
	}
}

var (
	// errClosing: this node is being stopped, or the other one was removed.
	errClosing = errors.New("the connection is being closed")
	errNoTLS   = errors.New("it speaks no TLS: was it started with --insecure?")
)

// judge says what a handshake that failed means.
func judge(err error) error {
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		return errNoTLS
	}
	return err
}

// MaxAnswer is how long an answer is passed on, in bytes: that of some ten thousand pairs, as witnessctl takes it.
const MaxAnswer = 64 << 20

// reach bounds how long one attempt to reach a node may take: a call that waits for a leader tries again.
const reach = 500 * time.Millisecond

// queue is how long a connection may take to come about with a node that is there: a crowd of agents may be before this
// one, and whoever begins anew stands behind them again.
const queue = 5 * time.Second

// ready returns a connection that is up, so that a call on it that fails is known to have been sent or not.
func (p *peers) ready(ctx context.Context, node string) (*grpc.ClientConn, error) {
	conn, err := p.conn(p.address(node))
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", node, err)
	}
	ctx, cancel := context.WithTimeout(ctx, reach)
	defer cancel()
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if state == connectivity.Shutdown {
			return nil, fmt.Errorf("connect to node %s: %w", node, errClosing)
		}
		if !conn.WaitForStateChange(ctx, state) {
			return nil, fmt.Errorf("connect to node %s: %w", node, cmp.Or(conn.obstacle.Err(), ctx.Err()))
		}
	}
	return conn.ClientConn, nil
}

func (p *peers) conn(address string) (*peerConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch conn := p.conns[address]; {
	case p.closed:
		return nil, errClosing
	case address == "":
		return nil, errors.New("its API address is not known")
	case conn != nil:
		return conn, nil
	}
	obstacle := &identity.Obstacle{}
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address), // gRPC parses a URL, and an IPv6 zone has a %
		grpc.WithTransportCredentials(obstacle.Noting(p.credentials, judge)),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			c, err := p.dial(ctx, address)
			obstacle.Forget()
			obstacle.Note(err)
			return c, err
		}),
		grpc.WithDisableServiceConfig(),
		// The default of a second and more would be most of a lease.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: reach},
			MinConnectTimeout: queue,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: alive, Timeout: alive / 5, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxAnswer)),
	)
	if err != nil {
		return nil, err
	}
	p.conns[address] = &peerConn{conn, obstacle}
	return p.conns[address], nil
}

// keep closes the connections to nodes that are no longer there.
func (p *peers) keep(addresses map[string]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for address, conn := range p.conns {
		if !addresses[address] {
			_ = conn.Close()
			delete(p.conns, address)
		}
	}
}

func (p *peers) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.keep(nil)
}
