package ledger

import (
	"slices"

	"github.com/witnessd/witnessd/witnessd/campaign"
)

// maxPendingSteps is how many updates share one copy of a campaign's steps.
const maxPendingSteps = 256

// pendingStep is an update of a site failover that state.campaigns does not show yet. Thousands of its steps change at
// once while clients wait, and copying all steps for each would take seconds. Readers and snapshots see every update.
type pendingStep struct {
	campaign string
	step     campaign.Step
}

func (s *state) queueStep(id string, step campaign.Step) {
	s.pendingSteps = append(s.pendingSteps, pendingStep{id, step})
	if len(s.pendingSteps) >= maxPendingSteps {
		s.flushSteps()
	}
}

func (s *state) flushSteps() {
	s.campaigns = s.currentCampaigns()
	s.pendingSteps = nil
}

// currentCampaigns returns the campaigns with their pending steps, and leaves the state unchanged.
func (s *state) currentCampaigns() []campaign.Campaign {
	if len(s.pendingSteps) == 0 {
		return s.campaigns
	}
	updates := map[string][]campaign.Step{}
	for _, pending := range s.pendingSteps {
		updates[pending.campaign] = append(updates[pending.campaign], pending.step)
	}
	all := slices.Clone(s.campaigns)
	for i, c := range all {
		if steps := updates[c.ID]; steps != nil {
			all[i] = c.MoveAll(steps)
		}
	}
	return all
}
