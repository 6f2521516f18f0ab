package rpc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/rpc/admin"
	"github.com/witnessd/witnessd/witnessd/rpc/agents"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// Options configure a Server. Identity, Place, Authority, RejectionReasons and Log are optional.
type Options struct {
	Node    string // this node's name
	Version string
	// Leading returns the term that this node leads, nil while it leads none, and a channel that is closed when that
	// changes.
	Leading func() (Term, <-chan struct{})
	Group   Group
	Ledger  *ledger.Ledger
	// Known lists the configured nodes, which are used until the ledger has a node list.
	Known []ledger.Node
	// Dial connects to another node's API.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Identity holds this node's certificate. Nil disables authentication and authorization (--insecure).
	Identity *identity.Keeper
	// Place lists this node's failure domains as KEY=VALUE.
	Place []string
	// Authority signs host certificates; nil if this node has no CA key.
	Authority Authority
	// RejectionReasons is called with the reason of each rejected connection or call.
	TurnedAway func(why string)
	// Wall returns Unix milliseconds, and Uptime how long this node has been running. No lease depends on either.
	Wall   func() int64
	Uptime func() time.Duration
	Log    *slog.Logger
}

// Server is a node's gRPC server.
type Server struct {
	node   *backend.Backend
	agents *agents.Service
	admin  *admin.Service
	health *health.Server

	servers map[identity.Kind]*peerServer
	rights  map[string]right // by method
	calls   limits.Counter   // in progress, by user certificate

	stalled      atomic.Bool
	stallChanged chan struct{} // wakes watchHealth

	once   sync.Once
	mu     sync.Mutex         // orders the starts of Serve and Stop: a node may be stopped before it serves
	cancel context.CancelFunc // stops the background goroutines
}

// New returns a server that is not listening yet.
func New(o Options) *Server {
	s := &Server{rights: rightsTable(), health: health.NewServer(), cancel: func() {}}
	s.stallChanged = make(chan struct{}, 1)
	s.node = backend.New(backend.Config{
		NodeID: o.Node, Version: o.Version, Place: o.Place, Leading: o.Leading, Group: o.Group, Ledger: o.Ledger,
		ConfiguredNodes: o.Known, Dial: o.Dial, Identity: o.Identity, CountRejection: o.TurnedAway,
		Wall: o.Wall, Uptime: o.Uptime, Log: o.Log,
	})
	s.agents = agents.New(s.node)
	s.admin = admin.New(s.node, s.agents, auditor{s}, o.Authority)
	s.servers = map[identity.Kind]*peerServer{}
	if s.node.Identity == nil {
		s.servers[""] = &peerServer{Server: s.newServer(grpc.Creds(insecure.NewCredentials()),
			grpc.MaxRecvMsgSize(limits.MessageBytes), grpc.MaxConcurrentStreams(limits.MaxStreams),
			grpc.KeepaliveParams(keepaliveParams()))}
	} else {
		for _, kind := range []identity.Kind{"", identity.Node, identity.Host, identity.User} {
			s.servers[kind] = s.newPeerServer(kind)
		}
	}
	s.setHealth(false)
	s.reportLevels()
	return s
}

// newServer returns a gRPC server with all services and interceptors.
func (s *Server) newServer(options ...grpc.ServerOption) *grpc.Server {
	g := grpc.NewServer(append(options,
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StatsHandler(oversizeCounter{s.node.CountRejection}),
		grpc.ConnectionTimeout(prefaceTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: limits.KeepaliveInterval / 4,
			PermitWithoutStream: true}),
		grpc.WaitForHandlers(true), // the handlers' resources are closed after Stop
		grpc.ChainUnaryInterceptor(addTrailersUnary, s.authorizeUnary, s.forwardUnary),
		grpc.ChainStreamInterceptor(addTrailersStream, s.authorizeStream, s.forwardStream),
	)...)
	witnessv1.RegisterAgentServiceServer(g, s.agents)
	witnessv1.RegisterAdminServiceServer(g, s.admin)
	witnessv1.RegisterWitnessServiceServer(g, s.admin)
	witnessv1.RegisterRelayServiceServer(g, s.agents)
	witnessv1.RegisterEnrollServiceServer(g, s.admin)
	healthv1.RegisterHealthServer(g, s.health)
	reflection.Register(g)
	return g
}

// Serve accepts calls until Stop and then returns nil, immediately if Stop was already called. Call it only once.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	serve := s.startWorkers(ctx, l)
	if serve == nil {
		_ = l.Close()
		return nil
	}
	return serve()
}

// startWorkers starts the background goroutines and returns the accept loop for Serve to run, or nil after Stop.
func (s *Server) startWorkers(ctx context.Context, l net.Listener) func() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.node.Stopping:
		return nil
	default:
	}
	ctx, s.cancel = context.WithCancel(ctx)
	s.agents.Start(ctx, s.health)
	s.node.Work.Go(func() { s.watchHealth(ctx) })
	if s.node.Identity == nil {
		return func() error {
			if err := s.servers[""].Serve(l); !errors.Is(err, grpc.ErrServerStopped) { // returned if Stop came first
				return err
			}
			return nil
		}
	}
	d := s.listenForPeers(l)
	s.node.Work.Go(func() {
		<-s.node.Stopping
		_ = d.Close()
	})
	for _, h := range s.servers {
		h.address = l.Addr()
		s.node.Work.Go(func() { _ = h.Serve(h) }) // fails only after Stop
	}
	return func() error { return s.dispatchConns(d) }
}

// Stop ends all streams with a reason that sends clients to another node, and waits for all goroutines.
func (s *Server) Stop() {
	s.once.Do(func() {
		s.mu.Lock()
		close(s.node.Stopping)
		s.mu.Unlock()
		s.agents.EndSessions()
		var ends sync.WaitGroup
		for _, h := range s.servers {
			ends.Go(func() { stopGracefully(h.Server) })
		}
		ends.Wait()
		s.cancel()
		s.node.Work.Wait()
		s.node.Peers.Close()
		s.agents.Close()
	})
}

// stopGracefully waits briefly for a server's calls to finish, and then cancels them.
func stopGracefully(g *grpc.Server) {
	hurry := time.AfterFunc(limits.LeaderWaitTimeout, g.Stop)
	defer hurry.Stop()
	g.GracefulStop()
}

// Ready reports whether this node can serve agents and clients, which requires progress and a route to the leader.
func (s *Server) Ready() bool {
	return !s.stalled.Load() && s.agents.HasRoute() && s.node.Group.Leader() != ""
}

// SetStalled sets whether this node has stopped making progress. It does not block.
func (s *Server) SetStalled(stalled bool) {
	s.stalled.Store(stalled)
	select {
	case s.stallChanged <- struct{}{}:
	default:
	}
}

// untilStop returns a context that is also canceled when this node stops.
func (s *Server) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	s.node.Work.Go(func() {
		select {
		case <-s.node.Stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// setHealth publishes this node's readiness to gRPC health checks. WitnessService is always serving.
func (s *Server) setHealth(ready bool) {
	status := healthv1.HealthCheckResponse_NOT_SERVING
	if ready {
		status = healthv1.HealthCheckResponse_SERVING
	}
	s.health.SetServingStatus("", status)
	s.health.SetServingStatus(witnessv1.AgentService_ServiceDesc.ServiceName, status)
	s.health.SetServingStatus(witnessv1.AdminService_ServiceDesc.ServiceName, status)
	s.health.SetServingStatus(witnessv1.WitnessService_ServiceDesc.ServiceName, healthv1.HealthCheckResponse_SERVING)
}

// watchHealth keeps the published readiness current until ctx ends.
func (s *Server) watchHealth(ctx context.Context) {
	for published := false; ; {
		leader := s.node.Group.LeaderChanged()
		moved := s.agents.RouteChanged()
		if ready := s.Ready(); ready != published {
			s.setHealth(ready)
			published = ready
		}
		select {
		case <-ctx.Done():
			return
		case <-s.node.Stopping:
			s.setHealth(false)
			return
		case <-leader:
		case <-moved:
		case <-s.stallChanged:
		}
	}
}
