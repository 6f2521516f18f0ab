package link

import (
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func sharedOf(pair string, m *witnessv1.Shared) *engine.Shared {
	if m == nil {
		return nil
	}
	s := &engine.Shared{Pair: pair, Revision: m.GetRevision(), Logins: m.GetLogins()}
	for _, one := range m.GetSettings() {
		s.Settings = append(s.Settings, engine.Setting{Name: one.GetName(), Value: one.GetValue()})
	}
	return s
}

func sharedState(r engine.SharedState) *witnessv1.SharedState {
	if r.Revision == 0 && len(r.Refused)+len(r.WithoutEffect)+len(r.RestartPending) == 0 {
		return nil
	}
	return &witnessv1.SharedState{
		Revision: r.Revision, Refused: limitTexts(r.Refused), WithoutEffect: limitTexts(r.WithoutEffect),
		RestartPending: limitTexts(r.RestartPending),
	}
}

func decodeSettingsCheck(m *witnessv1.SettingsCheck) *protocol.SettingsOrder {
	if m == nil {
		return nil
	}
	order := &protocol.SettingsOrder{ID: m.GetId(), Rules: m.GetRules()}
	for _, one := range m.GetSettings() {
		order.Settings = append(order.Settings, protocol.Setting{Name: one.GetName(), Value: one.GetValue()})
	}
	return order
}

// maxCheckMessages keeps a dry run from inflating the heartbeats, which also carry the requests for leases.
const maxCheckMessages = 16

func encodeSettingsCheck(r *protocol.SettingsResult) *witnessv1.SettingsCheckResult {
	if r == nil {
		return nil
	}
	limit := func(list []string) []string { return limitTexts(list[:min(len(list), maxCheckMessages)]) }
	return &witnessv1.SettingsCheckResult{Id: r.ID, Refused: limit(r.Refused), Unchecked: limit(r.Unchecked)}
}

func limitTexts(list []string) []string {
	out := make([]string, len(list))
	for i, t := range list {
		out[i] = wire.LimitText(t)
	}
	return out
}
