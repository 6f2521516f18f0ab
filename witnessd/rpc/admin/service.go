// Package admin implements AdminService (pairs, clusters, events, drills and campaigns), WitnessService (nodes and
// backups) and EnrollService (host certificates).
//
// Package rpc has authorized each call and forwarded it to the leader before it arrives here. Only stale reads, event
// watches, samples and status requests also run on followers. Handlers filter their results by the caller's labels.
package admin

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/console/samples"
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/peercheck"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// Auditor adds to the audit record of the call in ctx.
type Auditor interface {
	// Commit writes a ledger entry, which may be nil, atomically with the audit record.
	Commit(ctx context.Context, response any, entry []byte) error
	// RecordIntent writes an audit record before a membership or leadership change starts.
	RecordIntent(ctx context.Context) error
	// SetBasedOn notes the revision on which the call was evaluated.
	SetBasedOn(ctx context.Context, revision protocol.Revision)
}

// AgentStats describes the agents that are connected to this node.
type AgentStats interface {
	Sessions() int
	ReportInterval() time.Duration
}

// Service implements the three gRPC services.
type Service struct {
	witnessv1.UnimplementedAdminServiceServer
	witnessv1.UnimplementedWitnessServiceServer
	witnessv1.UnimplementedEnrollServiceServer
	*backend.Backend

	agents      AgentStats
	audit       Auditor
	ca          Authority
	hosts       hostCache
	nodeChange  chan struct{} // see admitNodes
	machines    sync.Map      // a machine by node id, as last queried
	reliability peercheck.Reliability
	placesRetry atomic.Int64 // the uptime before which learnNodePlaces does not query again
	listSlots   listSlots
	samples     samples.Store
	enrollments limits.Quota // of all hosts together
	renewals    limits.Quota // by host
}

// New returns a service. ca is nil if this node signs no certificates.
func New(b *backend.Backend, agents AgentStats, audit Auditor, ca Authority) *Service {
	return &Service{
		Backend: b, agents: agents, audit: audit, ca: ca, listSlots: newListSlots(), nodeChange: make(chan struct{}, 1),
		enrollments: limits.Quota{Rate: enrollmentRate()}, renewals: limits.Quota{Rate: renewalRate()},
	}
}

// asOf describes the source and freshness of a response.
func (s *Service) asOf(stale bool) *witnessv1.AsOf {
	st := s.Group.Status()
	m := &witnessv1.AsOf{
		Node: s.NodeID, Leader: s.Group.Leader(), Term: st.Term, Index: s.Ledger.AppliedIndex(), Stale: stale,
		At: convert.Timestamp(s.Wall()),
	}
	if st.LeaderHeard >= 0 {
		m.Age = durationpb.New(st.LeaderHeard)
	}
	return m
}
