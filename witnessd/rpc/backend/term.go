package backend

import (
	"context"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Term is the Raft term that this node leads, implemented by *leader.Term. Its results are confirmed by a
// quorum. After the term has ended, its methods return leader.ErrNotLeading.
type Term interface {
	Done() <-chan struct{}
	Join(agent leader.Agent, out leader.Sender) leader.Session
	Ask(ctx context.Context, ask leader.AdminRequest) (leader.Reply, error)
	Create(ctx context.Context, spec pair.Create) (leader.Reply, error)
	ReadPairs(ctx context.Context, nameOrID string) ([]leader.PairSnapshot, error)
	Present(ctx context.Context) (map[pair.HostID]bool, error)
}

// CurrentTerm returns the term that this node leads, or leader.ErrNotLeading.
func (b *Backend) CurrentTerm() (Term, error) {
	t, _ := b.Leading()
	if t == nil {
		return nil, leader.ErrNotLeading
	}
	return t, nil
}

// ClusterTerm is the part of *leader.Term that serves corosync clusters. Term is a released interface, and cannot
// gain methods.
type ClusterTerm interface {
	ReadClusters(ctx context.Context, nameOrID string) ([]leader.ClusterSnapshot, error)
	ChangeCluster(ctx context.Context, q leader.ClusterRequest) (leader.ClusterSnapshot, protocol.Revision, error)
}

var _ ClusterTerm = (*leader.Term)(nil)

// CurrentClusterTerm is CurrentTerm for clusters.
func (b *Backend) CurrentClusterTerm() (ClusterTerm, error) {
	t, _ := b.Leading()
	if t, ok := t.(ClusterTerm); ok {
		return t, nil
	}
	return nil, leader.ErrNotLeading
}
