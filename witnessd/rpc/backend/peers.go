package backend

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

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// PeerPool is a pool with one gRPC connection to each other node.
type PeerPool struct {
	address     func(node string) string
	dial        func(ctx context.Context, address string) (net.Conn, error)
	credentials credentials.TransportCredentials

	mu     sync.Mutex
	conns  map[string]*peerConn // by address
	closed bool
}

// peerConn is a reconnecting connection and its latest connection error.
type peerConn struct {
	*grpc.ClientConn
	obstacle *identity.Obstacle
}

// NewPeerPool returns an empty pool that dials with this node's identity.
func (b *Backend) NewPeerPool() *PeerPool {
	return &PeerPool{
		address: b.apiAddress, dial: b.Dial, credentials: b.Identity.Dialer(identity.Only(identity.Node)),
		conns: make(map[string]*peerConn),
	}
}

var (
	// errClosing means that this node is stopping or the peer was removed.
	errClosing = errors.New("the connection is being closed")
	// ErrNoTLS means that the peer responded in plain text.
	ErrNoTLS = errors.New("the node does not use TLS: was it started with --insecure?")
)

// classifyHandshakeError recognizes the handshake error of a peer that does not use TLS.
func classifyHandshakeError(err error) error {
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		return ErrNoTLS
	}
	return err
}

// MaxResponseBytes is the size limit of a forwarded response, in bytes. It fits tens of thousands of pairs and matches
// witnessctl's limit.
const MaxResponseBytes = 64 << 20

// connectTimeout limits connection setup with a reachable node. The handshake may be queued behind those of many
// agents, and a new attempt would go to the back of that queue.
const connectTimeout = 5 * time.Second

// WaitReady returns an established connection, so that the caller can tell a call that was never sent from one that
// failed later.
func (p *PeerPool) WaitReady(ctx context.Context, node string) (*grpc.ClientConn, error) {
	conn, err := p.getOrCreate(p.address(node))
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", node, err)
	}
	ctx, cancel := context.WithTimeout(ctx, limits.PeerTimeout)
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

func (p *PeerPool) getOrCreate(address string) (*peerConn, error) {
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
		grpc.WithTransportCredentials(obstacle.Noting(p.credentials, classifyHandshakeError)),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			c, err := p.dial(ctx, address)
			obstacle.Forget()
			obstacle.Note(err)
			return c, err
		}),
		grpc.WithDisableServiceConfig(),
		// The default backoff of a second or more would use up most of a lease.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2,
				MaxDelay: limits.PeerTimeout},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: limits.KeepaliveInterval,
			Timeout: limits.KeepaliveInterval / 5, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxResponseBytes)),
	)
	if err != nil {
		return nil, err
	}
	p.conns[address] = &peerConn{conn, obstacle}
	return p.conns[address], nil
}

// Get returns the connection to an address. The first RPC establishes it.
func (p *PeerPool) Get(address string) (*grpc.ClientConn, error) {
	conn, err := p.getOrCreate(address)
	if err != nil {
		return nil, err
	}
	return conn.ClientConn, nil
}

// Connect starts connecting to an address in the background. WaitReady reports any error.
func (p *PeerPool) Connect(address string) {
	if conn, err := p.getOrCreate(address); err == nil {
		conn.Connect()
	}
}

// Retain closes the connections to all other addresses.
func (p *PeerPool) Retain(addresses map[string]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for address, conn := range p.conns {
		if !addresses[address] {
			_ = conn.Close()
			delete(p.conns, address)
		}
	}
}

// Close closes all connections and refuses new ones.
func (p *PeerPool) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.Retain(nil)
}
