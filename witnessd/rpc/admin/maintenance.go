package admin

import (
	"context"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Reclone replaces the data of the mirror or a replica.
func (s *Service) Reclone(ctx context.Context, req *witnessv1.RecloneRequest) (*witnessv1.RecloneResponse, error) {
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.RecloneRequest{
		Host: pair.HostID(req.GetHost()), By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RecloneResponse{Pair: m, Procedure: procedure}, nil
}

// Upgrade starts a major upgrade.
func (s *Service) Upgrade(ctx context.Context, req *witnessv1.UpgradeRequest) (*witnessv1.UpgradeResponse, error) {
	if bad := s.checkDiscardSupport(req); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.UpgradeRequest{
		UpgradeOptions: pair.UpgradeOptions{Version: req.GetVersion(), CheckOnly: req.GetCheckOnly(), Hold: req.GetHold()},
		By:             req.GetBy(), Reason: req.GetReason(), AcceptDiscard: req.GetAcceptDiscard(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.UpgradeResponse{Pair: m, Procedure: procedure}, nil
}

// DecideUpgrade continues an upgrade or rolls it back.
func (s *Service) DecideUpgrade(
	ctx context.Context, req *witnessv1.DecideUpgradeRequest,
) (*witnessv1.DecideUpgradeResponse, error) {
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.DecideUpgradeRequest{
		Procedure: req.GetProcedure(), Rollback: req.GetRollback(), By: req.GetBy(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.DecideUpgradeResponse{Pair: m}, nil
}
