package view

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Writer says on which host clients may write, until when, and by whose word.
func Writer(p *witnessv1.Pair) table.Cell {
	name, h := p.GetPrimary(), host(p, p.GetPrimary())
	sole := p.GetRight() == witnessv1.Right_RIGHT_SOLE
	switch {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		return table.Cell{Text: "not decided: " + StateOf(p).Note, Style: table.Warn}
	case !h.GetFresh() && sole:
		return table.Cell{Text: name + " alone, without an end; but " + silence(h, name), Style: table.Bad}
	case !h.GetFresh():
		return table.Cell{
			Text: "nobody is known to; " + silence(h, name) + ", and its right ends by itself", Style: table.Bad,
		}
	case !h.GetReport().GetServing():
		return table.Cell{Text: "nobody now; " + name + " is primary, and lets no client write", Style: table.Bad}
	case sole:
		return table.Cell{Text: name + ", without an end: nobody else can become primary by itself"}
	}
	return table.Cell{Text: fmt.Sprintf("%s, for another %s%s", name, Duration(h.GetReport().GetServesFor().AsDuration()),
		granted(p))}
}

// granted says whose word the right of a primary with leases rests on.
func granted(p *witnessv1.Pair) string {
	m := host(p, p.GetMirror())
	lease := p.GetLeaseLeft().AsDuration() > 0
	promise := m.GetFresh() && m.GetReport().GetPromise().AsDuration() > 0
	switch {
	case lease && promise:
		return ": the witness and " + p.GetMirror() + " have each granted a lease"
	case lease:
		return ": the witness has granted a lease"
	case promise:
		return ": " + p.GetMirror() + " has granted a lease, the witness has not"
	default:
		return ""
	}
}
