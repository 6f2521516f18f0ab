package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// readClusters returns the leader's view of one cluster, or of all if nameOrID is empty. It leaves out those that the
// caller may not see.
func (s *Service) readClusters(ctx context.Context, nameOrID string) ([]leader.ClusterSnapshot, error) {
	t, err := s.CurrentClusterTerm()
	if err != nil {
		return nil, s.ToStatus(err, nameOrID)
	}
	all, err := t.ReadClusters(ctx, nameOrID)
	if err != nil {
		return nil, s.ToStatus(cmp.Or(ctx.Err(), err), nameOrID)
	}
	return slices.DeleteFunc(all, func(c leader.ClusterSnapshot) bool {
		return !s.CanAccess(backend.CallerOf(ctx), c.Record.ID)
	}), nil
}

// readAnyClusters is readClusters for a call that has just read the pairs. It saves a witness without clusters a
// second quorum round.
func (s *Service) readAnyClusters(ctx context.Context) ([]leader.ClusterSnapshot, error) {
	if s.Ledger.CountClusters() == 0 {
		return nil, nil
	}
	return s.readClusters(ctx, "")
}

// visibleClusterRecords returns the clusters in this node's ledger that the caller may see.
func (s *Service) visibleClusterRecords(ctx context.Context) []cluster.Record {
	return slices.DeleteFunc(s.Ledger.Clusters(), func(r cluster.Record) bool {
		return !s.CanAccess(backend.CallerOf(ctx), r.ID)
	})
}

// GetCluster returns one cluster, and what each loss would do to it.
func (s *Service) GetCluster(
	ctx context.Context, req *witnessv1.GetClusterRequest,
) (*witnessv1.GetClusterResponse, error) {
	name := req.GetCluster()
	if bad := limits.CheckName("cluster name", name); bad != nil {
		return nil, s.Refuse(bad, "")
	}
	if req.GetStale() {
		r, ok := s.Ledger.FindCluster(name)
		if !ok || r.Removed || !s.CanAccess(backend.CallerOf(ctx), r.ID) {
			return nil, s.Refuse(cluster.RefuseUnknown(name), name)
		}
		return &witnessv1.GetClusterResponse{Cluster: convert.FromClusterRecord(r), AsOf: s.asOf(true)}, nil
	}
	found, err := s.readClusters(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, s.Refuse(cluster.RefuseUnknown(name), name)
	}
	nodes := s.Nodes()
	return &witnessv1.GetClusterResponse{
		Cluster: clusterMessage(found[0], nodes), Losses: predictClusterLosses(found[0], nodes), AsOf: s.asOf(false),
	}, nil
}

// Clusters returns all clusters as ListClusters shows them. Only the leader returns any.
func (s *Service) Clusters(ctx context.Context) ([]*witnessv1.Cluster, error) {
	all, err := s.readAnyClusters(ctx)
	return s.clusterMessages(all), err
}

func clusterMessage(c leader.ClusterSnapshot, nodes []pair.Node) *witnessv1.Cluster {
	return convert.FromCluster(c, checkColocation(c, nodes))
}

func (s *Service) clusterMessages(all []leader.ClusterSnapshot) (list []*witnessv1.Cluster) {
	nodes := s.Nodes()
	for _, c := range all {
		list = append(list, clusterMessage(c, nodes))
	}
	return list
}

// changeCluster passes a request to the leader and waits for the result.
func (s *Service) changeCluster(ctx context.Context, q leader.ClusterRequest) (*witnessv1.Cluster, error) {
	if bad := limits.CheckName("cluster name", q.Cluster); bad != nil {
		return nil, s.Refuse(bad, q.Cluster)
	}
	if err := s.checkByAndReason(q.By, q.Reason); err != nil {
		return nil, err
	}
	t, err := s.CurrentClusterTerm()
	if err != nil {
		return nil, s.ToStatus(err, q.Cluster)
	}
	q.Limits = backend.CallerOf(ctx).Identity.Labels
	c, basedOn, err := t.ChangeCluster(ctx, q)
	if basedOn != 0 {
		s.audit.SetBasedOn(ctx, basedOn)
	}
	if err != nil {
		return nil, s.ToStatus(err, q.Cluster)
	}
	return clusterMessage(c, s.Nodes()), nil
}

// AddClusterNode makes a host a node of a cluster, which it creates if needed.
func (s *Service) AddClusterNode(
	ctx context.Context, req *witnessv1.AddClusterNodeRequest,
) (*witnessv1.AddClusterNodeResponse, error) {
	name := req.GetCluster()
	bad := cmp.Or(limits.CheckName("host name", req.GetHost()), checkLabels(req.GetLabels()), s.checkClusterLimit(name))
	if bad != nil {
		return nil, s.Refuse(bad, name)
	}
	m, err := s.changeCluster(ctx, leader.ClusterRequest{
		Cluster: name, By: req.GetBy(), Labels: sortLabels(req.GetLabels()),
		Request: cluster.AddNode{Host: pair.HostID(req.GetHost())},
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.AddClusterNodeResponse{Cluster: m}, nil
}

func (s *Service) checkClusterLimit(name string) *pair.Refusal {
	if r, ok := s.Ledger.FindCluster(name); (ok && !r.Removed) || s.Ledger.CountClusters() < limits.MaxClusters {
		return nil
	}
	return &pair.Refusal{Reason: apierr.ReasonTooManyClusters, Do: "remove unused clusters, or set up a second witness",
		Detail: fmt.Sprintf("the witness has reached its limit of %d clusters", limits.MaxClusters)}
}

// SetCluster changes a cluster's handover policy or labels.
func (s *Service) SetCluster(
	ctx context.Context, req *witnessv1.SetClusterRequest,
) (*witnessv1.SetClusterResponse, error) {
	handover, bad := convert.ToHandover(req.GetHandover())
	set := cluster.Set{Handover: handover}
	switch c := backend.CallerOf(ctx); {
	case bad != nil:
	case req.GetSetLabels() && len(c.Identity.Labels) > 0: // labels define ownership, as in SetLabels
		bad = s.Deny(ctx, c, witnessv1.AdminService_SetCluster_FullMethodName,
			c.Identity.String()+" is limited by labels, and may not change them")
	case req.GetSetLabels():
		set.Labels, bad = new(sortLabels(req.GetLabels())), checkLabels(req.GetLabels())
	case len(req.GetLabels()) > 0:
		bad = apierr.BadRequest("set set_labels to replace them", "the request has labels, but would ignore them")
	}
	if bad != nil {
		return nil, s.Refuse(bad, req.GetCluster())
	}
	m, err := s.changeCluster(ctx, leader.ClusterRequest{
		Cluster: req.GetCluster(), By: req.GetBy(), Reason: req.GetReason(), Request: set,
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.SetClusterResponse{Cluster: m}, nil
}

// ForceCluster moves the vote on an operator's responsibility (rule R14). The expected epoch is always compared: 0 is
// that of a cluster that has never formed, and no wildcard.
func (s *Service) ForceCluster(
	ctx context.Context, req *witnessv1.ForceClusterRequest,
) (*witnessv1.ForceClusterResponse, error) {
	m, err := s.changeCluster(ctx, leader.ClusterRequest{
		Cluster: req.GetCluster(), By: req.GetBy(), Reason: req.GetReason(),
		Request: cluster.Force{HostOff: pair.HostID(req.GetHostOff()), Epoch: protocol.Epoch(req.GetExpectedEpoch())},
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ForceClusterResponse{Cluster: m}, nil
}

// RemoveCluster removes a cluster.
func (s *Service) RemoveCluster(
	ctx context.Context, req *witnessv1.RemoveClusterRequest,
) (*witnessv1.RemoveClusterResponse, error) {
	m, err := s.changeCluster(ctx, leader.ClusterRequest{
		Cluster: req.GetCluster(), By: req.GetBy(), Reason: req.GetReason(), Request: cluster.Remove{Force: req.GetForce()},
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RemoveClusterResponse{Cluster: m}, nil
}
