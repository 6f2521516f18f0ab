package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) host() *cobra.Command {
	return group("host", "list hosts, and move primaries away for maintenance and back",
		"A host has one database of each pair that it is in: the primary or the mirror.",
		r.hostList(), r.hostDrain(), r.hostUndrain())
}

func (r *run) hostList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "list hosts with what is on them",
		Args: names(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.does(func(ctx context.Context, _ []string) error {
		pairs, err := admin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
		if err != nil {
			return err
		}
		a, err := admin(ctx, r, witnessv1.AdminServiceClient.ListCampaigns, &witnessv1.ListCampaignsRequest{})
		if err != nil {
			return err
		}
		return r.show(pairs, func(v view.View) string { return v.HostList(view.HostsOf(pairs.GetPairs(), a)) })
	})
	return cmd
}

func (r *run) hostDrain() *cobra.Command {
	o := &ordered{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN}}
	cmd := &cobra.Command{
		Use: "drain HOST|PLACE...", Short: "move all primaries away from hosts, and say when a reboot is safe",
		Long: `Move the primaries of hosts to their mirrors, a few at a time and without loss. PLACE is for example
site=north: all hosts that stand there.

If a pair fails to move, no further one begins. Pairs that cannot move now are tried again for a minute, and
named at the end.

The exit code is 0 only if a reboot is safe: no primary is left, "what-if" says that every pair of the hosts would keep
serving without them, and the witness would keep its quorum. Otherwise, also if that is not known, it is 5.

The host stays drained until "host undrain": no switchover and no restart of a pair brings a primary back to it.

Commits stop waiting for the mirrors on the host, so that even switching it off delays no client. Those pairs cannot
fail over until "host undrain", or for one hour. Then they arm again, and a failover may go to the drained host.

The drain does not depend on this command: it goes on if you interrupt it, and when the leader fails. To stop it,
use "fleet stop".`,
		Example: `  witnessctl host drain db7 --dry-run
  witnessctl host drain db7 --reason "new kernel" && ssh db7 reboot
  witnessctl host undrain db7`,
		Args: some("HOST or PLACE"), ValidArgsFunction: r.completeWhere,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		o.order.Where = places(args)
		c, err := r.campaign(ctx, o)
		if c.GetOutcome() == nil {
			return err
		}
		return r.checkReboot(ctx, c, o.order.GetWhere(), err)
	})
	o.define(cmd.Flags())
	return cmd
}

func (r *run) hostUndrain() *cobra.Command {
	o := &ordered{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN}}
	cmd := &cobra.Command{
		Use: "undrain HOST|PLACE...", Short: "bring back the primaries that were moved away",
		Long: `Let primaries come back to hosts, and bring back those that "host drain" moved away: no others, and only where
the database on the host has caught up.`,
		Example: `  witnessctl host undrain db7
  witnessctl host undrain db7 --stay   # primaries may come back, and stay where they are`,
		Args: some("HOST or PLACE"), ValidArgsFunction: r.completeWhere,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		o.order.Where = places(args)
		_, err := r.campaign(ctx, o)
		return err
	})
	o.define(cmd.Flags())
	cmd.Flags().BoolVar(&o.order.Stay, "stay", false, "bring nothing back; a later undrain still can")
	return cmd
}

// places makes of each argument what the API takes: a name alone is a host's.
func places(args []string) []string {
	where := slices.Clone(args)
	for i, arg := range where {
		if !strings.Contains(arg, "=") {
			where[i] = "host=" + arg
		}
	}
	return where
}

// completeWhere offers hosts and the places that they stand in.
func (r *run) completeWhere(
	cmd *cobra.Command, _ []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	found, directive := r.completeLost(cmd, nil, "")
	for i := range found {
		found[i] = strings.TrimPrefix(found[i], "host=")
	}
	others := func(s string) bool { return !strings.HasPrefix(s, prefix) }
	return slices.DeleteFunc(found, others), directive
}
