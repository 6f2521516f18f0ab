package transport

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxWarningBytes bounds the texts of one instance's warnings, because the witness refuses a heartbeat that is too
// large. Warnings past the limit keep their code, severity and effect on readiness.
const maxWarningBytes = 6 << 10

// maxWarnings bounds their number. They are sorted, so the least severe are dropped.
const maxWarnings = 32

// EncodeWarnings converts a list of warnings, within those limits.
func EncodeWarnings(list []lease.Warning) []*witnessv1.Warning {
	var out []*witnessv1.Warning
	size := 0
	for n, w := range list {
		if n >= maxWarnings && !w.NotReady && !w.BlocksSwitchover && !w.BlocksRestart {
			continue
		}
		m := &witnessv1.Warning{
			Code: wire.LimitText(w.Code), Severity: witnessv1.Severity(w.Severity), Text: wire.LimitText(w.Text),
			Remedy:   wire.LimitText(w.Remedy),
			NotReady: w.NotReady, BlocksSwitchover: w.BlocksSwitchover, BlocksRestart: w.BlocksRestart,
		}
		if len(w.Command) <= wire.MaxText { // a truncated command could do harm
			m.Command, m.CommandHost = wire.ToUTF8(w.Command), wire.LimitText(w.CommandHost)
		}
		if size += len(m.GetText()) + len(m.GetRemedy()) + len(m.GetCommand()); size > maxWarningBytes {
			m.Text = "see the agent's log"
			m.Remedy = ""
			m.Command = ""
			m.CommandHost = ""
		}
		out = append(out, m)
	}
	return out
}

func warningsOf(list []*witnessv1.Warning) []lease.Warning {
	var out []lease.Warning
	for _, m := range list[:min(len(list), maxWarnings)] {
		out = append(out, lease.Warning{
			Code: wire.LimitText(m.GetCode()), Severity: lease.Severity(m.GetSeverity()), Text: wire.LimitText(m.GetText()),
			Remedy: wire.LimitText(m.GetRemedy()), Command: wire.LimitText(m.GetCommand()),
			CommandHost: wire.LimitText(m.GetCommandHost()),
			NotReady:    m.GetNotReady(), BlocksSwitchover: m.GetBlocksSwitchover(), BlocksRestart: m.GetBlocksRestart(),
		})
	}
	return out
}
