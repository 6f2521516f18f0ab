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

	"github.com/witnessd/witnessd/internal/admission"
	"github.com/witnessd/witnessd/proto/identity"
)

// allowance is what one kind of peers may take of a node. gRPC reads a message whole before anybody can look at the
// right to the call, and waits for the rest of one for ever; so connections times calls times message is what one
// certificate, or a stranger's address, can make the node hold.
type allowance struct {
	conns   int    // open at once, of one certificate or address
	calls   uint32 // at once on one connection
	message int    // bytes
	age     time.Duration
}

// allowed says how much; the zero kind is for those who have shown no certificate.
func allowed(kind identity.Kind) allowance {
	switch kind {
	case identity.Node: // it carries the calls and heartbeats of everybody else
		return allowance{conns: 64, calls: 1 << 20, message: maxMessage}
	case identity.Host: // an agent has one connection, and a new one beside a dead one
		return allowance{conns: 16, calls: 4, message: maxBeat + 1024}
	case identity.User:
		return allowance{conns: 32, calls: 32, message: 64 << 10}
	default: // health checks, and hosts that enroll
		return allowance{conns: 32, calls: 4, message: 64 << 10, age: time.Minute}
	}
}

// peerServer serves one kind of peers with an allowance of its own, and is the listener that gives it their
// connections.
type peerServer struct {
	*grpc.Server
	conns   chan net.Conn
	closing chan struct{}
	once    sync.Once
	address net.Addr
}

func (s *Server) newPeerServer(kind identity.Kind) *peerServer {
	a := allowed(kind)
	ping := pings()
	if kind == identity.Host { // most are reserves, and there are thousands of them
		ping.Time, ping.Timeout = hostPingTime, alive
	}
	ping.MaxConnectionAge, ping.MaxConnectionAgeGrace = a.age, patience
	p := &peerServer{conns: make(chan net.Conn), closing: make(chan struct{})}
	options := []grpc.ServerOption{grpc.Creds(admission.Inside()), grpc.MaxRecvMsgSize(a.message),
		grpc.MaxConcurrentStreams(a.calls), grpc.KeepaliveParams(ping)}
	if kind == identity.Host {
		// A host that sends too much is not read for a while. The window that gRPC finds by itself would let up to 16 MiB
		// of each session pile up here meanwhile; with this one no more than a message does.
		options = append(options, grpc.StaticStreamWindowSize(64<<10), grpc.StaticConnWindowSize(2*maxBeat),
			// There are thousands of them, and most of what they say has thirty bytes. TLS has read ahead already.
			grpc.ReadBufferSize(0), grpc.WriteBufferSize(2<<10))
	}
	p.Server = s.newServer(options...)
	return p
}

// pings find peers that vanished without a word, and those that have nothing to ask.
func pings() keepalive.ServerParameters {
	return keepalive.ServerParameters{Time: alive, Timeout: alive / 2, MaxConnectionIdle: idleTime}
}

// tooLarge counts the calls that gRPC itself ends because of a message's size.
type tooLarge struct{ turned func(why string) }

func (t tooLarge) HandleRPC(_ context.Context, s stats.RPCStats) {
	if end, ok := s.(*stats.End); ok && status.Code(end.Error) == codes.ResourceExhausted && reasonOf(end.Error) == "" {
		t.turned(admission.Message)
	}
}

func (tooLarge) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (tooLarge) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (tooLarge) HandleConn(context.Context, stats.ConnStats)                       {}

// enter gives the server a connection; false: it is closed.
func (p *peerServer) enter(g *admission.Conn) bool {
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
