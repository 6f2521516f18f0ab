package rpc

import (
	"context"
	"iter"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/admin"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

// This file is the interface between the server and the node that runs it.

type (
	// Term is the Raft term that this node leads, implemented by *leader.Term.
	Term = backend.Term
	// Group is the witness's Raft group: its nodes and their replicated log.
	Group = backend.Group
	// Status is a node's local view of the Raft group.
	Status = backend.Status
	// Member is a node in the Raft configuration.
	Member = backend.Member
	// Authority is the CA that signs host certificates.
	Authority = admin.Authority
)

// MaxResponseBytes is the size limit of a forwarded response, in bytes.
const MaxResponseBytes = backend.MaxResponseBytes

// RejectionReasons lists the reasons with which Options.RejectionReasons can be called.
func RejectionReasons() []string { return apierr.RejectionLabels() }

// NodeBehind returns the error with which a Group refuses an operation that needs an up-to-date node.
func NodeBehind(detail, do string) *pair.Refusal { return apierr.NodeBehind(detail, do) }

// NodeUnreachable returns the error with which a Group refuses to add an unreachable node.
func NodeUnreachable(node, address string) *pair.Refusal {
	return apierr.NodeUnreachable(node, address)
}

// Sessions returns the number of agent sessions on this node.
func (s *Server) Sessions() int { return s.agents.Sessions() }

// ReportInterval returns the report interval in the latest answer that this node has sent to an agent.
func (s *Server) ReportInterval() time.Duration { return s.agents.ReportInterval() }

// CheckAPI returns nil if another node's API responds on the relay connection before ctx ends.
func (s *Server) CheckAPI(ctx context.Context, node string) error {
	return s.agents.CheckAPI(ctx, node)
}

// CheckNodes returns a refusal if any node is unreachable or has a certificate problem.
func (s *Server) CheckNodes(ctx context.Context) *pair.Refusal { return s.admin.CheckNodes(ctx) }

// Nodes returns the nodes as the leader knows them from Raft, without blocking.
func (s *Server) Nodes() []pair.Node { return s.admin.Nodes() }

// RefreshNodes queries the nodes, so that [Server.Nodes] knows their machines.
func (s *Server) RefreshNodes(ctx context.Context) { s.admin.RefreshNodes(ctx) }

// Pairs returns all pairs as ListPairs shows them, converted lazily. It fails if this node is not the leader.
func (s *Server) Pairs(ctx context.Context) (iter.Seq[*witnessv1.Pair], error) {
	return s.admin.Pairs(ctx)
}

// Clusters returns all clusters as ListClusters shows them. Only the leader returns any.
func (s *Server) Clusters(ctx context.Context) ([]*witnessv1.Cluster, error) {
	return s.admin.Clusters(ctx)
}

// SharedPlaces queries all nodes and returns the failure domains that they share.
func (s *Server) SharedPlaces(ctx context.Context) []*witnessv1.SharedPlace {
	return s.admin.SharedPlaces(ctx)
}

// TakeSamples samples all pairs for ListSamples, if a round is due. It fails if this node is not the leader.
func (s *Server) TakeSamples(ctx context.Context) error { return s.admin.TakeSamples(ctx) }

// CopySamples fetches the next samples that this node lacks from the leader.
func (s *Server) CopySamples(ctx context.Context) error { return s.admin.CopySamples(ctx) }
