package leader

import (
	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// leaveSickPrimaries starts the switchovers that the pairs' policies for sick hosts call for.
func (t *Term) leaveSickPrimaries() {
	var sick []*campaign.Pair
	for _, id := range t.sick.Hosts() {
		h := t.hosts[id]
		if h == nil {
			continue
		}
		for _, ps := range h.pairs {
			if ps.record.Primary == id && admission.ShouldLeave(ps.record, &ps.watch, t.now) {
				sick = append(sick, new(ps.observe()))
			}
		}
	}
	for _, act := range t.sick.Scan(t.observeFleetUnattended(), sick) {
		t.runCampaignAction(campaign.Campaign{}, act)
	}
}

// explainSickPrimary returns why a primary is not being left although its pair's policy calls for that, or nil.
func (t *Term) explainSickPrimary(ps *pairState) *pair.Refusal {
	changing := ps.watch.Pending.Active || (ps.record.Procedure != nil && ps.record.Procedure.LeavesSick)
	if changing || !admission.ShouldLeave(ps.record, &ps.watch, t.now) {
		return nil
	}
	return t.sick.CheckLeave(t.observeFleetUnattended(), new(ps.observe()))
}
