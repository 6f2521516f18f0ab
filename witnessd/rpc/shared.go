package rpc

import (
	"context"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Limits on a host's report about shared settings, which the leader keeps in memory and includes in responses.
const (
	maxMessages = 16
	maxPending  = 64
)

func fromShared(r pair.Record) *witnessv1.Shared {
	if r.Shared == nil {
		return nil
	}
	m := &witnessv1.Shared{Revision: uint64(r.Shared.Revision), Logins: r.Shared.Logins, Trial: r.Former != nil}
	for _, s := range r.Shared.Settings {
		m.Settings = append(m.Settings, &witnessv1.Setting{Name: s.Name, Value: s.Value})
	}
	return m
}

func toSharedState(m *witnessv1.SharedState) pair.SharedState {
	return pair.SharedState{
		Revision: pair.Revision(m.GetRevision()), Refused: truncateLines(m.GetRefused(), maxMessages),
		WithoutEffect:  truncateLines(m.GetWithoutEffect(), maxMessages),
		RestartPending: truncateLines(m.GetRestartPending(), maxPending),
	}
}

func truncateLines(said []string, most int) []string {
	var list []string
	for _, s := range said[:min(len(said), most)] {
		list = append(list, cutTo(oneLine(s), maxHookText))
	}
	return list
}

// Configure changes the settings and pg_hba.conf rules that both hosts share.
func (a adminService) Configure(
	ctx context.Context, req *witnessv1.ConfigureRequest,
) (*witnessv1.ConfigureResponse, error) {
	if bad := a.tooOld(a.ledger.Shares(), "shared settings and pg_hba.conf rules"); bad != nil {
		return nil, a.refused(bad, req.GetPair())
	}
	var set []pair.Setting
	for _, s := range req.GetSet() {
		set = append(set, pair.Setting{Name: s.GetName(), Value: s.GetValue()})
	}
	m, err := a.updateRecord(ctx, req, func(r pair.Record) (pair.Body, *pair.Refusal) {
		body, bad := r.Shared.With(set, req.GetUnset(), req.GetAllow(), req.GetDisallow())
		body.By = req.GetBy()
		return body, bad
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ConfigureResponse{Pair: m}, nil
}

// Restart restarts both databases of a pair.
func (a adminService) Restart(ctx context.Context, req *witnessv1.RestartRequest) (*witnessv1.RestartResponse, error) {
	if bad := a.tooOld(a.ledger.Shares(), "pair restart"); bad != nil {
		return nil, a.refused(bad, req.GetPair())
	}
	m, procedure, err := a.submitChange(ctx, req, pair.Record{}, pair.WishRestart{
		Interrupt: req.GetInterrupt(), By: req.GetBy(), Reason: req.GetReason(), AcceptWarnings: req.GetAcceptWarnings(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RestartResponse{Pair: m, Procedure: procedure}, nil
}

// tooOld refuses a feature whose log entries an older node could not read. known is true if every node can.
func (s *Server) tooOld(known bool, what string) *pair.Refusal {
	if known {
		return nil
	}
	return NodeBehind("not every node runs a release that supports "+what, "upgrade all nodes; see witnessctl status")
}
