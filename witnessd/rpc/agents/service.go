// Package agents implements AgentService and RelayService, which carry heartbeats to the leader and answers back.
//
// Every node accepts agent sessions (stream.go). A receiver converts each heartbeat (receiver.go) and passes it to the
// current route (route.go). On the leader that is its own term. On a follower it is a relay, which multiplexes
// all sessions onto one stream to the leader (relay_client.go, relay_server.go). Answers return through the session's
// outbox (session.go).
package agents

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// Service serves a node's agents and, on the leader, the relays of the other nodes.
type Service struct {
	witnessv1.UnimplementedAgentServiceServer
	witnessv1.UnimplementedRelayServiceServer
	*backend.Backend

	sessions       *sessionTable
	relays         *backend.PeerPool // separate from Peers, so that forwarded calls cannot delay heartbeats
	heartbeats     limits.Quota      // by host
	heartbeatBytes limits.Quota      // by host
	// latestAnswer is the last answer sent to any agent. A Welcome repeats its report interval.
	latestAnswer atomic.Pointer[witnessv1.Answer]
}

// New returns a service. Heartbeats go unanswered until Start is called.
func New(b *backend.Backend) *Service {
	return &Service{
		Backend: b, sessions: newSessionTable(), relays: b.NewPeerPool(),
		heartbeats: limits.Quota{Rate: heartbeatRate()}, heartbeatBytes: limits.Quota{Rate: heartbeatBytesRate()},
	}
}

// Start tracks the leader and the membership in the background until ctx ends. It publishes through checks whether
// this node is a member.
func (a *Service) Start(ctx context.Context, checks *health.Server) {
	a.Work.Go(func() { a.maintainRoute(ctx) })
	a.Work.Go(func() { a.maintainPeers(ctx) })
	a.Work.Go(func() { a.watchMembership(ctx, checks) })
}

// EndSessions sends all agents to another node and refuses new sessions.
func (a *Service) EndSessions() { a.sessions.closeAll(a.StoppingRefusal()) }

// Close closes the relay connections.
func (a *Service) Close() { a.relays.Close() }

// HasRoute reports whether heartbeats currently have a route to a leader.
func (a *Service) HasRoute() bool { return a.sessions.currentRoute() != nil }

// RouteChanged returns a channel that is closed when the route changes. Call it before HasRoute.
func (a *Service) RouteChanged() <-chan struct{} {
	_, changed := a.sessions.watchRoute()
	return changed
}

// CheckAPI returns nil if another node's API answers before ctx ends. It uses the connection that relays agents'
// heartbeats, because that is the one on which failovers depend.
func (a *Service) CheckAPI(ctx context.Context, node string) error {
	conn, err := a.relays.WaitReady(ctx, node)
	if err != nil && ctx.Err() == nil { // the first wait may be shorter than the backoff after the node's restart
		conn, err = a.relays.WaitReady(ctx, node)
	}
	if err != nil {
		return err
	}
	_, err = healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	if status.Code(err) == codes.ResourceExhausted {
		return nil // a node that is too busy for the call has received it
	}
	return err
}

// Sessions counts the agents' sessions on this node.
func (a *Service) Sessions() int { return a.sessions.count() }

// ReportInterval returns the report interval in the latest answer that this node has sent to an agent.
func (a *Service) ReportInterval() time.Duration {
	return a.latestAnswer.Load().GetReportInterval().AsDuration()
}
