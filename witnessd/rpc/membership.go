package rpc

import (
	"context"
	"slices"
	"strings"
	"time"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// membershipInterval is how often a node checks whether the list of nodes, or its own membership, has changed.
	membershipInterval = 500 * time.Millisecond
	// memberService is the name under which the health service reports whether this node is a member. The agent's
	// doctor asks for it.
	memberService = "witness.member"
	// noMemberKey marks a NO_LEADER refusal from a node that is not a member. The witness may well have a leader.
	noMemberKey = "no_member"
)

// inRaft reports whether this node's Raft configuration includes the node itself.
func (s *Server) inRaft(st Status) bool {
	return slices.ContainsFunc(st.Members, func(m Member) bool { return m.ID == s.node })
}

// noMember reports whether this node was removed or waits for node add. An empty node with a list of nodes is neither:
// it founds the witness, or rejoins by itself.
func (s *Server) noMember(st Status) bool {
	if st.Empty {
		return len(s.first) == 0
	}
	return len(st.Members) > 0 && !st.CatchingUp && !s.inRaft(st)
}

// namedNodes returns the nodes to advertise to agents. A removed node never receives the entry that takes it out
// of the ledger, so it leaves itself out.
func (s *Server) namedNodes(st Status) []ledger.Node {
	if !s.noMember(st) {
		return s.nodes()
	}
	return slices.DeleteFunc(slices.Clone(s.nodes()), func(n ledger.Node) bool { return n.ID == s.node })
}

// noMemberRefusal sends a caller to the other nodes.
func (s *Server) noMemberRefusal(st Status, reason pair.Reason) *pair.Refusal {
	var others []string
	for _, n := range s.namedNodes(st) {
		others = append(others, n.APIAddress)
	}
	if st.Empty || len(others) == 0 {
		return &pair.Refusal{Reason: reason, Detail: "node " + s.node + " is not a member of a witness yet",
			Do: "use the address of a member as the endpoint"}
	}
	return &pair.Refusal{Reason: reason, Detail: "node " + s.node + " is no longer a member of the witness",
		Do: "stop it, and use the other nodes as endpoints: " + strings.Join(others, ", ")}
}

// watchMembership sends every agent a new Welcome when the nodes change: a session can outlast all the nodes that its
// first Welcome named. A node outside the Raft configuration can answer no heartbeat, so it ends each session after one
// to two intervals, in which the agent learns the other nodes from the Welcome. Runs until ctx ends.
func (s *Server) watchMembership(ctx context.Context) {
	ticker := time.NewTicker(membershipInterval)
	defer ticker.Stop()
	var named []ledger.Node
	var expiring []*session
	for {
		st := s.group.Status()
		if now := s.namedNodes(st); !slices.Equal(now, named) {
			named = now
			for _, session := range s.sessions.all() {
				session.updateOutbox(func(m *outbox) { m.welcome = true })
			}
		}
		member := healthv1.HealthCheckResponse_SERVING
		if s.noMember(st) {
			member = healthv1.HealthCheckResponse_NOT_SERVING
		}
		s.health.SetServingStatus(memberService, member)
		if st.Empty || s.noMember(st) {
			for _, session := range expiring {
				session.End(s.noMemberRefusal(st, reasonStopping)) // every release of the agent then uses another node
			}
			expiring = s.sessions.all()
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
