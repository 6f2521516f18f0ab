package rpc

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// peerLimits are the resource limits for one kind of peer. gRPC reads a whole message before the call is
// authorized, and waits forever for an incomplete one. One certificate or anonymous address can therefore occupy
// conns * calls * message bytes.
type peerLimits struct {
	conns   int    // per certificate or address
	calls   uint32 // concurrent, per connection
	message int    // bytes
	age     time.Duration
}

// limitsFor returns the limits for a kind of peer. The zero kind stands for peers without a certificate.
func limitsFor(kind identity.Kind) peerLimits {
	switch kind {
	case identity.Node: // carries forwarded calls and relayed heartbeats
		return peerLimits{conns: 64, calls: 1 << 20, message: limits.MessageBytes}
	case identity.Host: // an agent has one connection, plus replacements for dead ones
		return peerLimits{conns: 16, calls: 4, message: limits.HeartbeatBytes + 1024}
	case identity.User:
		return peerLimits{conns: 32, calls: 32, message: 64 << 10}
	default: // health checks, and hosts that enroll
		return peerLimits{conns: 32, calls: 4, message: 64 << 10, age: time.Minute}
	}
}

// peerServer is the gRPC server for one kind of peer, with that kind's limits. It is also its own net.Listener.
type peerServer struct {
	*grpc.Server
	conns   chan net.Conn
	closing chan struct{}
	once    sync.Once
	address net.Addr
}

func (s *Server) newPeerServer(kind identity.Kind) *peerServer {
	a := limitsFor(kind)
	ping := keepaliveParams()
	if kind == identity.Host { // there are thousands, mostly idle standby connections
		ping.Time = limits.HostPingInterval
		ping.Timeout = limits.KeepaliveInterval
	}
	ping.MaxConnectionAge = a.age
	ping.MaxConnectionAgeGrace = limits.LeaderWaitTimeout
	p := &peerServer{conns: make(chan net.Conn), closing: make(chan struct{})}
	options := []grpc.ServerOption{grpc.Creds(connlimit.ServerCredentials()), grpc.MaxRecvMsgSize(a.message),
		grpc.MaxConcurrentStreams(a.calls), grpc.KeepaliveParams(ping)}
	if kind == identity.Host {
		// Reading pauses while a host exceeds its quota. gRPC's dynamic window would buffer up to 16 MiB per
		// session meanwhile; a static window buffers about one message.
		options = append(options, grpc.StaticStreamWindowSize(64<<10), grpc.StaticConnWindowSize(2*limits.HeartbeatBytes),
			// Small buffers: there are thousands of hosts, their messages are small, and TLS already buffers reads.
			grpc.ReadBufferSize(0), grpc.WriteBufferSize(2<<10))
	}
	p.Server = s.newServer(options...)
	return p
}

// keepaliveParams returns the settings that close dead and idle connections.
func keepaliveParams() keepalive.ServerParameters {
	return keepalive.ServerParameters{Time: limits.KeepaliveInterval, Timeout: limits.KeepaliveInterval / 2,
		MaxConnectionIdle: idleTimeout}
}

// oversizeCounter counts the calls that gRPC itself rejects because a message is too large.
type oversizeCounter struct{ count func(why string) }

func (t oversizeCounter) HandleRPC(_ context.Context, s stats.RPCStats) {
	if end, ok := s.(*stats.End); ok && status.Code(end.Error) == codes.ResourceExhausted &&
		apierr.ReasonOf(end.Error) == "" {
		t.count(connlimit.Message)
	}
}

func (oversizeCounter) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (oversizeCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (oversizeCounter) HandleConn(context.Context, stats.ConnStats) {}

// offerConn passes a connection to the server. It returns false if the server is closed.
func (p *peerServer) offerConn(g *connlimit.Conn) bool {
	select {
	case p.conns <- g:
		return true
	case <-p.closing:
		return false
	}
}

// Accept implements net.Listener.
func (p *peerServer) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closing:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p *peerServer) Close() error {
	p.once.Do(func() { close(p.closing) })
	return nil
}

// Addr implements net.Listener.
func (p *peerServer) Addr() net.Addr { return p.address }
