package admin

import (
	"cmp"
	"context"
	"fmt"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// SetReplica adds a replica, or changes the options of an existing one.
func (s *Service) SetReplica(
	ctx context.Context, req *witnessv1.SetReplicaRequest,
) (*witnessv1.SetReplicaResponse, error) {
	replica := convert.ToReplicaSpec(req.GetReplica())
	if bad := checkMemberSpec(replica.Member); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.AddReplicaRequest{Replica: replica, By: req.GetBy()})
	if err != nil {
		return nil, err
	}
	return &witnessv1.SetReplicaResponse{Pair: m}, nil
}

// RemoveReplica removes a replica.
func (s *Service) RemoveReplica(
	ctx context.Context, req *witnessv1.RemoveReplicaRequest,
) (*witnessv1.RemoveReplicaResponse, error) {
	if bad := limits.CheckName("host name", req.GetHost()); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.CommandRequest{
		Body: pair.RemoveReplica{Host: pair.HostID(req.GetHost()), By: req.GetBy()},
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RemoveReplicaResponse{Pair: m}, nil
}

// ExplainPromotion is the dry run of ForceFailover and PromoteReplica.
func (s *Service) ExplainPromotion(
	ctx context.Context, req *witnessv1.ExplainPromotionRequest,
) (*witnessv1.ExplainPromotionResponse, error) {
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	r := live.Record
	target := pair.HostID(req.GetTarget())
	if _, exists := r.Host(target); !exists && target != "" {
		return nil, s.Refuse(&pair.Refusal{Reason: pair.ReasonBadSpec, Do: "see witnessctl pair show " + r.Name,
			Detail: fmt.Sprintf("%q is not a host of pair %s", target, r.Name)}, r.Name)
	}
	m := convert.FromPromotion(pair.PlanForcedPromotion(r, live.Watch, target, live.Now))
	m.Pair = s.pairMessage(live, s.asOf(false))
	m.Pair.Copies = convert.FromCopies(live)
	return m, nil
}

// PromoteReplica starts the promotion of a replica on an operator's responsibility (rule R21).
func (s *Service) PromoteReplica(
	ctx context.Context, req *witnessv1.PromoteReplicaRequest,
) (*witnessv1.PromoteReplicaResponse, error) {
	if bad := cmp.Or(requireEpoch(req.GetExpectedEpoch()), limits.CheckName("host name", req.GetTarget())); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	if n := len(req.GetHostsOff()); n > limits.MaxList {
		return nil, s.Refuse(apierr.BadRequest("", "%d hosts; the limit is %d", n, limits.MaxList), req.GetPair())
	}
	promotion := pair.PromoteReplicaRequest{
		Target: pair.HostID(req.GetTarget()), AcceptLoss: req.GetAcceptLoss(), By: req.GetBy(), Reason: req.GetReason(),
	}
	for _, host := range req.GetHostsOff() {
		promotion.HostsOff = append(promotion.HostsOff, pair.HostID(host))
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, promotion)
	if err != nil {
		return nil, err
	}
	return &witnessv1.PromoteReplicaResponse{Pair: m, Procedure: procedure}, nil
}
