package agents

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

const (
	// membershipInterval is how often a node checks whether the list of nodes, or its own membership, has changed.
	membershipInterval = 500 * time.Millisecond
	// memberService is the name under which the health service reports whether this node is a member. The agent's
	// doctor asks for it.
	memberService = "witness.member"
)

// watchMembership sends every agent a new Welcome when the nodes change: a session can outlast all the nodes that its
// first Welcome named. A node outside the Raft configuration can answer no heartbeat, so it ends each session after one
// to two intervals, in which the agent learns the other nodes from the Welcome. Runs until ctx ends.
func (a *Service) watchMembership(ctx context.Context, checks *health.Server) {
	ticker := time.NewTicker(membershipInterval)
	defer ticker.Stop()
	var named []ledger.Node
	var expiring []*session
	for {
		st := a.Group.Status()
		if now := a.AdvertisedNodes(st); !slices.Equal(now, named) {
			named = now
			for _, session := range a.sessions.all() {
				session.updateOutbox(func(m *outbox) { m.welcome = true })
			}
		}
		member := healthv1.HealthCheckResponse_SERVING
		if a.NotMember(st) {
			member = healthv1.HealthCheckResponse_NOT_SERVING
		}
		checks.SetServingStatus(memberService, member)
		if st.Empty || a.NotMember(st) {
			for _, session := range expiring {
				session.End(a.NotMemberRefusal(st, apierr.ReasonStopping)) // every release of the agent then uses another node
			}
			expiring = a.sessions.all()
		} else {
			expiring = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
