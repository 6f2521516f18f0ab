package view

import (
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Since returns when a pair entered its state, by the responding node's clock. It returns the zero time if the
// response does not show that.
func Since(p *witnessv1.Pair) time.Time {
	at := p.GetAsOf().GetAt().AsTime()
	c := p.GetCondition()
	s := StateOf(p)
	switch a := runningProcedure(p); {
	case a != nil && s.Word == activityState(p, a).Word:
		return p.GetProcedure().GetStarted().AsTime()
	case c.GetService() == serviceUnreachable:
		return lastReportTime(findHost(p, p.GetPrimary()), at)
	case p.GetStage() != witnessv1.Stage_STAGE_READY, p.GetPause() != nil,
		c.GetProtection() == protectionExposed && s.Level == Problem:
		return p.GetChanged().AsTime()
	case c.GetProtection() == protectionNotReady && s.Level == Problem:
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
