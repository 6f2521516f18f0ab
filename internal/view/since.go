package view

import (
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Since is when the state of a pair began, by the clock of the node that answered. The zero time: the answer does not
// say, and who has watched the pair may know.
func Since(p *witnessv1.Pair) time.Time {
	at := p.GetAsOf().GetAt().AsTime()
	switch s := StateOf(p); {
	case p.GetProcedure() != nil:
		return p.GetProcedure().GetStarted().AsTime()
	case s.Word == "primary silent":
		return lastHeard(host(p, p.GetPrimary()), at)
	case p.GetStage() != witnessv1.Stage_STAGE_READY, p.GetPause() != nil, s.Word == "exposed":
		return p.GetChanged().AsTime()
	case s.Word == "not ready":
		return lastHeard(host(p, p.GetMirror()), at)
	default:
		return time.Time{}
	}
}

// lastHeard is when a silent host was heard last.
func lastHeard(h *witnessv1.HostState, at time.Time) time.Time {
	if !h.GetHeard() || h.GetFresh() {
		return time.Time{}
	}
	return at.Add(-h.GetAge().AsDuration())
}
