package console

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// offers lists the actions that the witness would accept for a pair or host now.
type offers struct {
	Buttons []button
	Refusal string // why the first of the other actions is missing
}

type button struct{ Action, Label string }

// offerActions selects a pair's actions by the witness's dry runs.
func (c *Console) offerActions(ctx context.Context, explained *witnessv1.ExplainPairResponse) (o offers) {
	p := explained.GetPair()
	switchover := question{}
	for _, verdict := range explained.GetVerdicts() {
		if verdict.GetAsked() == "SWITCHOVER" {
			switchover = questionOf(p, verdict)
		}
	}
	switch change := explained.GetModeChange(); {
	case p.GetDrill() != nil && change.GetReason() != "AGENT_AHEAD_OF_RECORD":
		return offers{Buttons: []button{{"stop-drill", "Stop the drill"}}}
	case !change.GetOk(): // the other actions need more than a pause does
		return offers{Refusal: "No change is possible: " + table.Clean(change.GetDetail()) + "."}
	}
	if view.StateOf(p).Level == view.Outage && p.GetProcedure() == nil {
		o.Buttons = append(o.Buttons, button{"failover", "Preview a forced failover"})
	}
	o.addIf(switchover.ok || switchover.flags != nil, button{"switchover", "Switch over"}, "No switchover", switchover)
	if p.GetPause() != nil {
		o.Buttons = append(o.Buttons, button{"resume", "Resume failover"})
		return o
	}
	o.Buttons = append(o.Buttons, button{"pause", "Pause failover"})
	addDrill := func(degree witnessv1.DrillDegree, b button, refusal string) {
		a, err := c.adminClient().ExplainDrill(ctx, &witnessv1.ExplainDrillRequest{Pair: p.GetId(), Degree: degree})
		o.addIf(err == nil && a.GetVerdict().GetOk(), b, refusal, questionOf(p, a.GetVerdict()))
	}
	addDrill(witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER, button{"drill", "Drill"}, "No drill")
	addDrill(witnessv1.DrillDegree_DRILL_DEGREE_PLUG, button{"pull-plug", "Drill by pulling the plug"}, "No plug drill")
	return o
}

func (o *offers) addIf(allowed bool, b button, refusal string, q question) {
	if allowed {
		o.Buttons = append(o.Buttons, b)
	} else if o.Refusal == "" && len(q.Failed) > 0 {
		o.Refusal = refusal + " now: " + q.Failed[0] + "."
	}
}

// offerDrain selects a host's action, which is a drain or an undrain.
func (c *Console) offerDrain(ctx context.Context, m *hostSummary) offers {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.adminClient().ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{})
	if err != nil {
		return offers{Refusal: "No drain or undrain now: " + errorText(err) + "."}
	}
	for _, other := range a.GetCampaigns() {
		if other.GetOutcome() == nil && occupiesHost(other, m.Name) {
			return offers{Refusal: "A campaign is in progress: " + other.GetTitle() + "."}
		}
	}
	if m.Drained != "" {
		if !slices.ContainsFunc(a.GetDrained(), func(d *witnessv1.HostDrain) bool { return d.GetHost() == m.Name }) {
			return offers{} // the user is limited by labels, or the drain has just ended
		}
		return offers{Buttons: []button{{"undrain", "Undrain"}}}
	}
	if obstacle := c.findDrainObstacle(ctx, m.Name); obstacle != "" {
		return offers{Refusal: "No drain now: " + obstacle + "."}
	}
	return offers{Buttons: []button{{"drain", "Drain"}}}
}

// occupiesHost reports whether a campaign drains or undrains a host, or runs a script there.
func occupiesHost(c *witnessv1.Campaign, host string) bool {
	switch c.GetKind() {
	case witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN:
		return slices.Contains(c.GetHosts(), host)
	default:
		return slices.ContainsFunc(c.GetSteps(), func(s *witnessv1.CampaignStep) bool {
			return s.GetPair() == "" && s.GetHost() == host
		})
	}
}

// drainCheckInterval is how long a drain's dry run is reused, because the leader reads all pairs for it.
const drainCheckInterval = 5 * time.Second

type drainCheck struct {
	at       time.Time
	obstacle string
}

// findDrainObstacle returns why no step of a host's drain could start, or "". A drain that moves only some primaries is
// still useful, and its preview names the others.
func (c *Console) findDrainObstacle(ctx context.Context, host string) string {
	c.mu.Lock()
	maps.DeleteFunc(c.drainChecks, func(_ string, d drainCheck) bool { return clock.Since(d.at) >= drainCheckInterval })
	check, cached := c.drainChecks[host]
	c.mu.Unlock()
	if cached {
		return check.obstacle
	}
	order := hostOrder(witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, host)
	a, err := c.adminClient().ExplainCampaign(ctx, &witnessv1.ExplainCampaignRequest{Order: order})
	if err != nil {
		return errorText(err)
	}
	canStart := func(s *witnessv1.CampaignStep) bool {
		return s.GetState() != witnessv1.CampaignState_CAMPAIGN_STATE_LEFT
	}
	if steps := a.GetCampaign().GetSteps(); len(steps) > 0 && !slices.ContainsFunc(steps, canStart) {
		check.obstacle = cmp.Or(steps[0].GetPair(), host) + ": " + steps[0].GetDetail()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drainChecks[host] = drainCheck{clock.Now(), check.obstacle}
	return check.obstacle
}
