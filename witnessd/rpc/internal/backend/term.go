package backend

import (
	"context"

	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Term is the Raft term that this node leads, implemented by *arbiter.Term. Its results are confirmed by a
// quorum. After the term has ended, its methods return arbiter.ErrNotLeading.
type Term interface {
	Done() <-chan struct{}
	Join(agent arbiter.Agent, out arbiter.Sender) arbiter.Session
	Ask(ctx context.Context, ask arbiter.AdminRequest) (arbiter.Reply, error)
	Create(ctx context.Context, spec pair.Create) (arbiter.Reply, error)
	Look(ctx context.Context, nameOrID string) ([]arbiter.PairSnapshot, error)
	Present(ctx context.Context) (map[pair.HostID]bool, error)
}

// CurrentTerm returns the term that this node leads, or arbiter.ErrNotLeading.
func (b *Backend) CurrentTerm() (Term, error) {
	t, _ := b.Leading()
	if t == nil {
		return nil, arbiter.ErrNotLeading
	}
	return t, nil
}

// ClusterTerm is the part of *arbiter.Term that serves corosync clusters. Term is a released interface, and cannot
// gain methods.
type ClusterTerm interface {
	ReadClusters(ctx context.Context, nameOrID string) ([]arbiter.ClusterSnapshot, error)
	ChangeCluster(ctx context.Context, q arbiter.ClusterRequest) (arbiter.ClusterSnapshot, pair.Revision, error)
}

var _ ClusterTerm = (*arbiter.Term)(nil)

// CurrentClusterTerm is CurrentTerm for clusters.
func (b *Backend) CurrentClusterTerm() (ClusterTerm, error) {
	t, _ := b.Leading()
	if t, ok := t.(ClusterTerm); ok {
		return t, nil
	}
	return nil, arbiter.ErrNotLeading
}
