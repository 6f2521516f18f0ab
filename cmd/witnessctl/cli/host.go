package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) hostCommand() *cobra.Command {
	return groupCommand("host", "list hosts, and drain them for maintenance",
		"A host is a database machine with an agent. It runs the primary, the mirror or a replica of each of its pairs.",
		r.hostList(), r.hostDrain(), r.hostUndrain())
}

func (r *runner) hostList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "list hosts with their numbers of primaries and mirrors",
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		pairs, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
		if err != nil {
			return err
		}
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListCampaigns, &witnessv1.ListCampaignsRequest{})
		if err != nil {
			return err
		}
		clusters, err := r.listClusters(ctx, false)
		if err != nil {
			return err
		}
		hosts := view.HostsOf(pairs.GetPairs(), a, clusters...)
		return r.printResponse(pairs, func(v view.View) string { return v.HostList(hosts) })
	})
	return cmd
}

func (r *runner) hostDrain() *cobra.Command {
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN}}
	cmd := &cobra.Command{
		Use: "drain HOST|PLACE...", Short: "move all primaries off hosts, and check that a reboot is safe",
		Long: `Switch over all primaries on the given hosts, a few at a time and without data loss. PLACE selects all
hosts with a location label, such as site=north.

If a switchover fails, no further one starts. Pairs that cannot switch over yet are retried for a minute and
listed at the end.

The exit code is 0 only if a reboot is safe: no primary is left, "what-if" predicts that every pair of these
hosts stays up without them, and the witness would keep its quorum. Otherwise, or if that is unknown, it is 5.
A corosync cluster with a node there must keep quorum too. A drain does not move that cluster's resources.

A host stays drained until "host undrain": no switchover or restart moves a primary to it. Its pairs arm
again, so a failover may. An orderly shutdown of the host does not stall commits, but a hard power-off
stalls them for the mirror timeout.

Before a hard power-off, or before you stop the agent and database yourself, add --release-commits.
Replication to the host's mirrors then becomes asynchronous, and those pairs cannot fail over until
"host undrain", a drain without that flag, or for one hour.

A drained replica keeps replicating, but is not used as a spare. A strict pair's commits always wait for its
mirror, so that host is safe only after "pair replace-mirror".

The drain runs in the witness. It continues if you interrupt this command or the leader fails. To stop it,
use "fleet stop".`,
		Example: `  witnessctl host drain db7 --dry-run
  witnessctl host drain db7 --reason "new kernel" && ssh db7 sudo reboot
  witnessctl host drain db7 --release-commits   # before a hard power-off
  witnessctl host undrain db7`,
		Args: atLeastOneArg("HOST or PLACE"), ValidArgsFunction: r.completeWhere,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		o.order.Where = placeSelectors(args)
		c, err := r.runCampaign(ctx, o)
		if refusal, ok := errors.AsType[*client.RefusalError](err); ok && refusal.Reason == "BAD_REQUEST" {
			refusal.Remedy = cmp.Or(adviseClusterDrain(r.listClustersQuickly(cmd), o.order.GetWhere()), refusal.Remedy)
		}
		if c.GetOutcome() == nil {
			return err
		}
		return r.checkReboot(ctx, c, o.order.GetWhere(), err)
	})
	o.defineFlags(cmd.Flags())
	cmd.Flags().BoolVar(&o.order.ReleaseCommits, "release-commits", false,
		"for a hard power-off: replicate asynchronously to the hosts, without failover, for up to one hour")
	return cmd
}

// warnIfDrained is for a change that makes a pair depend on a host. The witness admits that for a drained host in a
// repair, and once the host has rebooted.
func (r *runner) warnIfDrained(p *witnessv1.Pair, host string) {
	if isDrained(p, host) {
		r.printStderr("warning: %s is drained, but pair %s now depends on it: it is not safe to switch it off\n",
			table.Clean(host), table.Clean(p.GetName()))
	}
}

// warnOfDrainedTarget is for an operation that is scheduled to make a host the primary.
func (r *runner) warnOfDrainedTarget(p *witnessv1.Pair, host string) {
	if isDrained(p, host) {
		r.printStderr("warning: %[1]s is drained, so this fails unless you first run: witnessctl host undrain %[1]s\n",
			table.Clean(host))
	}
}

func isDrained(p *witnessv1.Pair, host string) bool {
	return slices.ContainsFunc(p.GetDrained(), func(d *witnessv1.HostDrain) bool { return d.GetHost() == host })
}

// adviseClusterDrain returns what to do instead of a drain if a selector names a cluster's node, and otherwise "".
func adviseClusterDrain(clusters []view.Cluster, where []string) string {
	for _, c := range clusters {
		for _, host := range c.Hosts() {
			if slices.Contains(where, "host="+host) {
				return "a drain moves only pairs, and " + host + " is a node of cluster " + c.GetName() + ": move its " +
					"resources with the cluster's tools, then check witnessctl what-if --exit-code --lose host=" + host
			}
		}
	}
	return ""
}

func (r *runner) hostUndrain() *cobra.Command {
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN}}
	cmd := &cobra.Command{
		Use: "undrain HOST|PLACE...", Short: "end a drain and move the primaries back",
		Long: `Allow primaries on the given hosts again, and switch back the pairs that "host drain" moved. A pair
switches back only if its database on the host has caught up.`,
		Example: `  witnessctl host undrain db7
  witnessctl host undrain db7 --stay   # end the drain without a switchover`,
		Args: atLeastOneArg("HOST or PLACE"), ValidArgsFunction: r.completeWhere,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		o.order.Where = placeSelectors(args)
		_, err := r.runCampaign(ctx, o)
		return err
	})
	o.defineFlags(cmd.Flags())
	cmd.Flags().BoolVar(&o.order.Stay, "stay", false, "do not move primaries back; a later undrain still can")
	return cmd
}

// placeSelectors converts arguments to KEY=VALUE selectors. A bare name selects a host.
func placeSelectors(args []string) []string {
	where := slices.Clone(args)
	for i, arg := range where {
		if !strings.Contains(arg, "=") {
			where[i] = "host=" + arg
		}
	}
	return where
}

// completeWhere offers host names and location labels.
func (r *runner) completeWhere(
	cmd *cobra.Command, _ []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	found, directive := r.completeLost(cmd, nil, "")
	for i := range found {
		found[i] = strings.TrimPrefix(found[i], "host=")
	}
	others := func(s string) bool { return !strings.HasPrefix(s, prefix) }
	return slices.DeleteFunc(found, others), directive
}
