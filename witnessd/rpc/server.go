package rpc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Options configure a Server. Identity, Place, Authority, TurnedAway and Log are optional.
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
	// TurnedAway is called with the reason of each rejected connection or call.
	TurnedAway func(why string)
	// Wall returns Unix milliseconds, and Uptime how long this node has been running. No lease depends on either.
	Wall   func() int64
	Uptime func() time.Duration
	Log    *slog.Logger
}

// Server is this node's edge.
type Server struct {
	node     string
	version  string
	place    []string
	leading  func() (Term, <-chan struct{})
	group    Group
	ledger   *ledger.Ledger
	first    []ledger.Node // by the configuration
	identity *identity.Keeper
	wall     func() int64
	uptime   func() time.Duration
	log      *slog.Logger
	hosts    hostCache

	rights         map[string]right // by method
	turned         func(why string)
	authority      Authority
	enrollments    quota // of all hosts together
	renewals       quota // by host
	heartbeats     quota // by host: heartbeats
	heartbeatBytes quota // by host: bytes of them
	refusals       quota // by caller: how many are written down
	servers        map[identity.Kind]*peerServer
	health         *health.Server
	peers          *peers // for calls that are passed on
	relays         *peers // for heartbeats: calls must not keep them waiting
	calls          counts // of users, by certificate
	sessions       *sessionTable
	listSlots      listSlots
	// latestAnswer is the last one sent to any agent. A Welcome repeats its report interval.
	latestAnswer atomic.Pointer[witnessv1.Answer]

	stopping chan struct{}  // closed when Stop begins: streams end
	work     sync.WaitGroup // the route's keeper, and receivers of streams
	once     sync.Once

	mu     sync.Mutex         // held while Serve and Stop begin: a node may be stopped before it serves
	cancel context.CancelFunc // ends the keepers
}

// New returns a server that is not listening yet.
func New(o Options) *Server {
	s := &Server{
		node: o.Node, version: o.Version, place: o.Place, leading: o.Leading, group: o.Group, ledger: o.Ledger,
		first: o.Known, identity: o.Identity, authority: o.Authority, rights: rightsTable(), wall: o.Wall, uptime: o.Uptime,
		log: o.Log, health: health.NewServer(), sessions: newSessionTable(), listSlots: newListSlots(),
		stopping: make(chan struct{}), cancel: func() {},
	}
	s.enrollments.quotaRate, s.renewals.quotaRate, s.refusals.quotaRate = enrollmentRate(), renewalRate(), refusalRate()
	s.heartbeats.quotaRate, s.heartbeatBytes.quotaRate = heartbeatRate(), heartbeatBytesRate()
	if s.turned = o.TurnedAway; s.turned == nil {
		s.turned = func(string) {}
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.peers, s.relays = s.newPeers(o), s.newPeers(o)
	s.servers = map[identity.Kind]*peerServer{}
	if s.identity == nil {
		s.servers[""] = &peerServer{Server: s.newServer(grpc.Creds(insecure.NewCredentials()),
			grpc.MaxRecvMsgSize(maxMessage), grpc.MaxConcurrentStreams(maxStreams), grpc.KeepaliveParams(keepaliveParams()))}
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
		grpc.StatsHandler(oversizeCounter{s.turned}),
		grpc.ConnectionTimeout(prefaceTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: alive / 4, PermitWithoutStream: true}),
		grpc.WaitForHandlers(true), // the handlers' resources are closed after Stop
		grpc.ChainUnaryInterceptor(s.authorizeUnary, s.forwardUnary),
		grpc.ChainStreamInterceptor(s.authorizeStream, s.forwardStream),
	)...)
	witnessv1.RegisterAgentServiceServer(g, agentService{Server: s})
	witnessv1.RegisterAdminServiceServer(g, adminService{Server: s})
	witnessv1.RegisterWitnessServiceServer(g, witnessService{Server: s})
	witnessv1.RegisterRelayServiceServer(g, relayService{Server: s})
	witnessv1.RegisterEnrollServiceServer(g, enrollService{Server: s})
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
	case <-s.stopping:
		return nil
	default:
	}
	ctx, s.cancel = context.WithCancel(ctx)
	s.work.Go(func() { s.maintainRoute(ctx) })
	s.work.Go(func() { s.maintainPeers(ctx) })
	s.work.Go(func() { s.watchHealth(ctx) })
	s.work.Go(func() { s.watchMembership(ctx) })
	if s.identity == nil {
		return func() error {
			if err := s.servers[""].Serve(l); !errors.Is(err, grpc.ErrServerStopped) { // returned if Stop came first
				return err
			}
			return nil
		}
	}
	d := s.listenForPeers(l)
	s.work.Go(func() {
		<-s.stopping
		_ = d.Close()
	})
	for _, h := range s.servers {
		h.address = l.Addr()
		s.work.Go(func() { _ = h.Serve(h) }) // fails only after Stop
	}
	return func() error { return s.dispatchConns(d) }
}

// Stop ends all streams with a reason that sends clients to another node, and waits for all goroutines.
func (s *Server) Stop() {
	s.once.Do(func() {
		s.mu.Lock()
		close(s.stopping)
		s.mu.Unlock()
		s.sessions.closeAll(s.farewell())
		var ends sync.WaitGroup
		for _, h := range s.servers {
			ends.Go(func() { stopGracefully(h.Server) })
		}
		ends.Wait()
		s.cancel()
		s.work.Wait()
		s.peers.close()
		s.relays.close()
	})
}

// stopGracefully waits briefly for a server's calls to finish, and then cancels them.
func stopGracefully(g *grpc.Server) {
	hurry := time.AfterFunc(patience, g.Stop)
	defer hurry.Stop()
	g.GracefulStop()
}

// Sessions counts the agents' sessions on this node.
func (s *Server) Sessions() int { return s.sessions.count() }

// ReportInterval returns the report interval in the latest answer that this node has sent to an agent.
func (s *Server) ReportInterval() time.Duration {
	return s.latestAnswer.Load().GetReportInterval().AsDuration()
}

// Ready reports whether this node can serve agents and clients, which requires a route to the leader.
func (s *Server) Ready() bool { return s.sessions.currentRoute() != nil && s.group.Leader() != "" }

// untilStop returns a context that is also canceled when this node stops.
func (s *Server) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	s.work.Go(func() {
		select {
		case <-s.stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

func (s *Server) stopped() error { return s.refused(s.farewell(), "") }

func (s *Server) farewell() *pair.Refusal {
	return &pair.Refusal{Reason: reasonStopping, Detail: "node " + s.node + " is shutting down", Do: "use another node"}
}

// nodes returns the witness's nodes from the ledger, or from the configuration while the ledger has none.
func (s *Server) nodes() []ledger.Node {
	all := s.ledger.Nodes()
	if len(all) > 0 {
		return all
	}
	return s.first
}

func (s *Server) apiAddress(node string) string {
	for _, list := range [][]ledger.Node{s.ledger.Nodes(), s.first} {
		if i := slices.IndexFunc(list, func(n ledger.Node) bool { return n.ID == node }); i >= 0 {
			return list[i].APIAddress
		}
	}
	return ""
}

// asOf describes the source and freshness of a response.
func (s *Server) asOf(stale bool) *witnessv1.AsOf {
	st := s.group.Status()
	m := &witnessv1.AsOf{
		Node: s.node, Leader: s.group.Leader(), Term: st.Term, Index: s.ledger.AppliedIndex(), Stale: stale,
		At: timestamp(s.wall()),
	}
	if st.LeaderHeard >= 0 {
		m.Age = durationpb.New(st.LeaderHeard)
	}
	return m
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
	for said := false; ; {
		leader := s.group.LeaderChanged()
		_, moved := s.sessions.watchRoute()
		if ready := s.Ready(); ready != said {
			s.setHealth(ready)
			said = ready
		}
		select {
		case <-ctx.Done():
			return
		case <-s.stopping:
			s.setHealth(false)
			return
		case <-leader:
		case <-moved:
		}
	}
}
