package link

import (
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link/internal/wire"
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

func limitTexts(list []string) []string {
	out := make([]string, len(list))
	for i, t := range list {
		out[i] = wire.LimitText(t)
	}
	return out
}
