package view

import (
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Writer describes which host accepts writes, and who granted its lease.
func Writer(p *witnessv1.Pair) table.Cell {
	name := p.GetPrimary()
	h := findHost(p, p.GetPrimary())
	sole := p.GetRight() == witnessv1.Right_RIGHT_SOLE
	switch {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		return table.Cell{Text: "not decided: " + StateOf(p).Note, Style: table.Warn}
	case !h.GetFresh() && sole:
		return table.Cell{Text: name + ", but " + overdueText(h, name), Style: table.Bad}
	case !h.GetFresh():
		return table.Cell{
			Text:  "unknown: " + overdueText(h, name) + ", and stops accepting writes when its lease expires",
			Style: table.Bad,
		}
	case CommitsWait(p):
		return table.Cell{Text: "none: " + name + " is primary, but " + waitingText, Style: table.Bad}
	case p.GetCondition().GetService() == serviceDown:
		return table.Cell{Text: "none: " + name + " is primary, but accepts no writes", Style: table.Bad}
	case sole:
		return table.Cell{Text: name + " (no lease needed)"}
	}
	return table.Cell{Text: name + leaseGrantors(p)}
}

// leaseGrantors names the sources of the primary's write lease.
func leaseGrantors(p *witnessv1.Pair) string {
	m := findHost(p, p.GetMirror())
	lease := p.GetLeaseLeft().AsDuration() > 0
	promise := m.GetFresh() && m.GetReport().GetPromise().AsDuration() > 0
	switch {
	case lease && promise:
		return ", with a write lease from the witness and " + p.GetMirror()
	case lease:
		return ", with a write lease from the witness"
	case promise:
		return ", with a write lease from " + p.GetMirror() + " only, not from the witness"
	default:
		return ""
	}
}
