package console

import (
	"context"
	"net/url"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func hostActions() []action {
	return []action{
		campaignAction("drain", "Drain", "Drain it now", witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN,
			"Its primaries switch over, a few at a time and without data loss; their clients are disconnected once. "+
				"Its pairs arm again, so shut it down in an orderly way: a hard power-off stalls commits for the mirror "+
				"timeout. The drain succeeds only if every pair would stay up without this host."),
		campaignAction("undrain", "Undrain", "Undrain it now", witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN,
			"Primaries are allowed on this host again. Those that the drain moved switch back, a few at a time and without "+
				"data loss."),
	}
}

func hostOrder(kind witnessv1.CampaignKind, host string) *witnessv1.CampaignOrder {
	return &witnessv1.CampaignOrder{Kind: kind, Where: []string{"host=" + host}}
}

// campaignAction returns an action that starts a campaign for a host.
func campaignAction(name, title, button string, kind witnessv1.CampaignKind, effect string) action {
	return action{
		Name: name, Title: title, Button: button, receipt: "The " + name + " was started",
		plan: func(ctx context.Context, c *Console, d *confirmData) error {
			a, err := c.adminClient().ExplainCampaign(ctx, &witnessv1.ExplainCampaignRequest{Order: hostOrder(kind, d.id)})
			d.Effect, d.Plan = effect, view.Steps(a.GetCampaign()).Clean()
			for _, m := range c.awaitSnapshot(ctx).findHostClusters(d.id) {
				d.Effect += " The resources of cluster " + m.GetName() + " do not move: check that cluster before a reboot."
			}
			return err
		},
		do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
			m, err := a.StartCampaign(ctx, &witnessv1.StartCampaignRequest{
				Order: hostOrder(kind, q.subject), By: q.by, Reason: q.reason,
			})
			return actionResult{next: campaignPath(m.GetCampaign())}, err
		},
	}
}

func campaignPath(c *witnessv1.Campaign) string { return "/campaigns/" + url.PathEscape(c.GetId()) }

func campaignActions() []action {
	return []action{{
		Name: "stop", Title: "Stop", Button: "Stop it now", receipt: "The campaign was told to stop",
		plan: func(ctx context.Context, c *Console, d *confirmData) error {
			m, err := c.fetchCampaign(ctx, d.id)
			d.Effect = "Steps in progress finish, and no new ones start. Nothing is rolled back: a host stays drained " +
				"until it is undrained."
			d.Plan = view.Steps(m).Clean()
			d.May = m.GetOutcome() == nil
			return err
		},
		do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
			_, err := a.StopCampaign(ctx, &witnessv1.StopCampaignRequest{Campaign: q.subject, By: q.by})
			return actionResult{}, err
		},
	}}
}
