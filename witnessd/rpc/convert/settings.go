package convert

import (
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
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
		Revision: protocol.Revision(m.GetRevision()), Refused: truncateLines(m.GetRefused(), maxMessages),
		WithoutEffect:  truncateLines(m.GetWithoutEffect(), maxMessages),
		RestartPending: truncateLines(m.GetRestartPending(), maxPending),
	}
}

func fromSettingsCheck(order *protocol.SettingsOrder) *witnessv1.SettingsCheck {
	if order == nil {
		return nil
	}
	m := &witnessv1.SettingsCheck{Id: order.ID, Rules: order.Rules}
	for _, s := range order.Settings {
		m.Settings = append(m.Settings, &witnessv1.Setting{Name: s.Name, Value: s.Value})
	}
	return m
}

func toSettingsCheckResult(m *witnessv1.SettingsCheckResult) *protocol.SettingsResult {
	if m == nil {
		return nil
	}
	return &protocol.SettingsResult{
		ID: m.GetId(), Refused: truncateLines(m.GetRefused(), maxMessages),
		Unchecked: truncateLines(m.GetUnchecked(), maxMessages),
	}
}

func truncateLines(lines []string, most int) []string {
	var list []string
	for _, s := range lines[:min(len(lines), most)] {
		list = append(list, limits.Truncate(limits.OneLine(s), limits.OutputBytes))
	}
	return list
}
