package view

import (
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Since returns when a pair entered its state, by the responding node's clock. It returns the zero time if the
// response does not show that.
func Since(p *witnessv1.Pair) time.Time {
	at := p.GetAsOf().GetAt().AsTime()
	switch s := StateOf(p); {
	case p.GetProcedure() != nil && (IsBusy(p) || s.Level == Attention):
		return p.GetProcedure().GetStarted().AsTime()
	case s.Word == "primary unreachable":
		return lastReportTime(findHost(p, p.GetPrimary()), at)
	case p.GetStage() != witnessv1.Stage_STAGE_READY, p.GetPause() != nil, s.Word == "exposed":
		return p.GetChanged().AsTime()
	case s.Word == "not ready":
		return lastReportTime(findHost(p, p.GetMirror()), at)
	default:
		return time.Time{}
	}
}

// lastReportTime returns when an unreachable host last reported, or else the zero time.
func lastReportTime(h *witnessv1.HostState, at time.Time) time.Time {
	if !h.GetHeard() || h.GetFresh() {
		return time.Time{}
	}
	return at.Add(-h.GetAge().AsDuration())
}
