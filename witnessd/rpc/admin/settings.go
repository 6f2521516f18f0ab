package admin

import (
	"context"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Configure changes the settings and pg_hba.conf rules that both hosts share.
func (s *Service) Configure(
	ctx context.Context, req *witnessv1.ConfigureRequest,
) (*witnessv1.ConfigureResponse, error) {
	m, err := s.updateRecord(ctx, req, func(r pair.Record) (pair.Body, *pair.Refusal) {
		body, bad := buildShare(r, req)
		body.By = req.GetBy()
		return body, bad
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ConfigureResponse{Pair: m}, nil
}

// sharedChange is a request for Configure or for its dry run.
type sharedChange interface {
	GetSet() []*witnessv1.Setting
	GetUnset() []string
	GetAllow() []string
	GetDisallow() []string
}

func buildShare(r pair.Record, req sharedChange) (pair.Share, *pair.Refusal) {
	var set []pair.Setting
	for _, setting := range req.GetSet() {
		set = append(set, pair.Setting{Name: setting.GetName(), Value: setting.GetValue()})
	}
	return r.Shared.With(set, req.GetUnset(), req.GetAllow(), req.GetDisallow())
}

// Restart restarts both databases of a pair, or one of its replicas.
func (s *Service) Restart(ctx context.Context, req *witnessv1.RestartRequest) (*witnessv1.RestartResponse, error) {
	if bad := s.checkDiscardSupport(req); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.RestartRequest{
		Interrupt: req.GetInterrupt(), By: req.GetBy(), Reason: req.GetReason(), AcceptWarnings: req.GetAcceptWarnings(),
		Replica: pair.HostID(req.GetReplica()), AcceptDiscard: req.GetAcceptDiscard(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RestartResponse{Pair: m, Procedure: procedure}, nil
}
