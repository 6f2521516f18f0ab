package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) fleetSwitchover() *cobra.Command {
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_SWITCH}}
	cmd := &cobra.Command{
		Use: "switchover [HOST|PLACE...] --to HOST|PLACE", Short: "move pairs to another site without data loss",
		Long: `Move each pair whose primary is on the given hosts to another site, a few pairs at a time. A replica there
becomes the mirror, a switchover promotes it, and another spare in that site becomes the mirror. Without
such a spare the former primary stays the mirror, and commits wait for the link between the sites.

After a failure no further pair starts, and the output shows where each pair stands. Repeat the command to
continue: it also takes the pairs whose primary is at the target while their mirror is still on the given hosts.`,
		Example: `  witnessctl fleet switchover site=north --to site=south --dry-run
  witnessctl fleet switchover site=north --to site=south --reason "power maintenance"
  witnessctl fleet switchover --pair sales --to db3`,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error { return r.moveSite(ctx, o, args) })
	o.defineFlags(cmd.Flags())
	o.defineAtFlag(cmd, "dry-run")
	r.defineSiteFlags(cmd, o.order)
	return cmd
}

func (r *runner) fleetFailover() *cobra.Command {
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_FAILOVER}}
	cmd := &cobra.Command{
		Use: "failover [HOST|PLACE...] --to HOST|PLACE", Short: "force a lost site's pairs over, with data loss",
		Long: `Promote a replica of each pair whose primary is on the given hosts, in all pairs at once. Of the replicas
that match --to, the one that has the most is promoted. Commits that it lacks are lost; --dry-run shows the
least that each pair would lose. If the site is up, use "fleet switchover", which loses nothing.

If --to names a place, a pair is not promoted while another reachable copy is known to have more. Decide for
that pair with "pair failover --dry-run".

--site-off confirms that all hosts of that site are powered off or isolated from their clients. A wrong
confirmation causes split brain: two primaries. A pair whose primary or mirror still reports from that site
is not promoted, and neither is one that has failed over meanwhile. One failure does not stop the other pairs.`,
		Example: `  witnessctl fleet failover site=north --to site=south --dry-run
  witnessctl fleet failover site=north --to site=south --accept-loss --site-off north`,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if !o.dry && (!o.order.GetAcceptLoss() || o.order.GetSiteOff() == "") {
			return cmdline.UsageErrorf("a site failover needs --accept-loss and --site-off SITE; --dry-run shows the loss first")
		}
		return r.moveSite(ctx, o, args)
	})
	flags := cmd.Flags()
	o.defineCommonFlags(flags)
	r.defineSiteFlags(cmd, o.order)
	flags.BoolVar(&o.order.AcceptLoss, "accept-loss", false, "accept the loss of commits that the replicas lack")
	flags.StringVar(&o.order.SiteOff, "site-off", "", "confirm that this `site` is powered off or isolated")
	return cmd
}

func (r *runner) defineSiteFlags(cmd *cobra.Command, order *witnessv1.CampaignOrder) {
	cmd.Args = cobra.ArbitraryArgs
	cmd.ValidArgsFunction = r.completeWhere
	cmd.Flags().StringVar(&order.To, "to", "", "the host or `place` of the new primaries (required)")
	cmd.Flags().StringArrayVar(&order.Pairs, "pair", nil, "select a pair by `name` instead of by host (repeatable)")
	registerCompletion(cmd, "to", r.completeWhere)
	registerCompletion(cmd, "pair", r.completePair)
}

// moveSite runs a site switch or a site failover for the hosts in args, or for the pairs in the order.
func (r *runner) moveSite(ctx context.Context, o *campaignOptions, args []string) error {
	switch {
	case (len(args) == 0) == (len(o.order.GetPairs()) == 0):
		return cmdline.UsageErrorf("specify either the hosts or places to leave, such as site=north, or --pair")
	case o.order.GetTo() == "":
		return cmdline.UsageErrorf("specify the target, such as --to site=south")
	}
	o.order.Where, o.order.To = placeSelectors(args), placeSelectors([]string{o.order.GetTo()})[0]
	if o.order.GetAcceptLoss() && !o.dry && strings.HasPrefix(o.order.GetTo(), "host=") {
		// A named host is promoted even if another copy has more, and the plan says so.
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainCampaign,
			&witnessv1.ExplainCampaignRequest{Order: o.order})
		if err != nil {
			return err
		}
		if err := r.printInfo("%s", r.newView().Plan(a.GetCampaign())); err != nil {
			return err
		}
	}
	_, err := r.runCampaign(ctx, o)
	return err
}
