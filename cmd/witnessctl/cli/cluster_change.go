package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) clusterAdd() *cobra.Command {
	var hosts, labels []string
	cmd := &cobra.Command{
		Use: "add NAME --host HOST [--host HOST]", Short: "add enrolled hosts to a cluster, and create it if needed",
		Long: `Make hosts the nodes of a cluster, which is created if it does not exist. Then run "witness-agent cluster
join" on each. For a host that is not enrolled yet, use "token create --cluster" instead.

NAME need not be corosync's cluster_name. A host can be in only one cluster.`,
		Example: `  witnessctl cluster add files --host pve1 --host pve2 --label team=storage`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				args = slices.Concat(args, hosts) // in the older form, the hosts follow NAME
			}
			if len(args) > 2 {
				return exactArgs("NAME", "HOST", "HOST")(cmd, args)
			}
			return exactArgs("NAME", "--host HOST")(cmd, args)
		},
		ValidArgsFunction: r.completeCluster,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) (err error) {
		args = slices.Concat(args, hosts)
		if len(args) > 2 && args[1] == args[2] {
			return cmdline.UsageErrorf("%s is named twice", args[1])
		}
		if err := cmp.Or(protocol.CheckName("host", args[1]), protocol.CheckName("host", args[len(args)-1]),
			checkLabels(labels)); err != nil {
			return cmdline.UsageErrorf("%v", err)
		}
		var a *witnessv1.AddClusterNodeResponse
		for _, host := range args[1:] {
			if a, err = r.addClusterNode(ctx, args[0], host, labels); err != nil {
				return err
			}
		}
		c := view.ClusterOf(a.GetCluster(), false)
		return r.printResponse(a, func(view.View) string {
			if c.GetEpoch() > 0 {
				return c.Line() + "\n"
			}
			return c.GetName() + " is forming; on both nodes, run: witness-agent cluster join\n"
		})
	})
	cmd.Flags().StringArrayVar(&hosts, "host", nil, "an enrolled `host`; give it once or twice")
	registerCompletion(cmd, "host", cobra.NoFileCompletions)
	cmd.Flags().StringArrayVar(&labels, "label", nil, "access label of a new cluster, as `KEY=VALUE` (repeatable)")
	return cmd
}

// addClusterNode notes each success on stderr, so that it is known even if a later step fails.
func (r *runner) addClusterNode(
	ctx context.Context, cluster, host string, labels []string,
) (*witnessv1.AddClusterNodeResponse, error) {
	q := &witnessv1.AddClusterNodeRequest{Cluster: cluster, Host: host, Labels: labels, By: r.globals.by}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.AddClusterNode, q, "NODE_BEHIND", "STALE_REVISION")
	if err == nil {
		r.progress.printNote(fmt.Sprintf("%s is in cluster %s, which has %d of 2 nodes", host, cluster,
			len(a.GetCluster().GetNodes())))
	}
	return a, err
}

func (r *runner) clusterSet() *cobra.Command {
	q := &witnessv1.SetClusterRequest{}
	var handover string
	cmd := &cobra.Command{
		Use: "set NAME", Short: "change a cluster's handover policy or labels",
		Long: `--handover decides what happens when a node that has the vote alone is lost too:

  manual  the default: the vote stays there until the nodes rejoin, or until "cluster force"
  auto    the vote is a lease, and moves to the other node when it has expired

With manual, a node that runs alone keeps quorum even without the witness. With auto it needs the witness, and
a node that was away may start with outdated data: use it only with shared storage. Neither replaces fencing.

--label replaces all labels. They control access, as for pairs (see "pair label").`,
		Example: `  witnessctl cluster set files --handover auto --reason "shared storage with SBD"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completeCluster,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q.Cluster, q.By, q.SetLabels = args[0], r.globals.by, q.GetSetLabels() || len(q.GetLabels()) > 0
		q.Handover = witnessv1.Handover(witnessv1.Handover_value["HANDOVER_"+strings.ToUpper(handover)])
		switch err := checkLabels(q.GetLabels()); {
		case err != nil:
			return err
		case q.GetHandover() == 0 && cmd.Flags().Changed("handover"):
			return cmdline.UsageErrorf("--handover %q is neither manual nor auto", handover)
		case q.GetHandover() == 0 && !q.GetSetLabels():
			return cmdline.UsageErrorf("nothing to set: give --handover, --label or --no-labels")
		}
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.SetCluster, q, "STALE_REVISION")
		if err != nil {
			return err
		}
		if handover != "" {
			r.progress.printNote(view.HandoverEffect(a.GetCluster().GetHandover()))
		}
		return r.printResponse(a, func(view.View) string { return view.ClusterOf(a.GetCluster(), false).Line() + "\n" })
	})
	cmd.Flags().StringVar(&handover, "handover", "", "`policy` for the vote of a lost node that ran alone: manual or auto")
	cmd.Flags().StringArrayVar(&q.Labels, "label", nil, "access label, as `KEY=VALUE` (repeatable)")
	cmd.Flags().BoolVar(&q.SetLabels, "no-labels", false, "remove all labels")
	cmd.MarkFlagsMutuallyExclusive("label", "no-labels")
	reasonFlag(cmd.Flags(), &q.Reason)
	registerCompletion(cmd, "handover", cobra.FixedCompletions([]string{"manual", "auto"},
		cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (r *runner) clusterRemove() *cobra.Command {
	q := &witnessv1.RemoveClusterRequest{}
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "remove a cluster from the witness",
		Long: `Remove a cluster from the witness. This does not change corosync.conf: run "witness-agent cluster leave" on
both nodes first. The witness refuses while a node reports that it uses the vote, or holds the vote alone. It cannot
check any other node that is unreachable: the cluster is then removed with a warning.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completeCluster,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q.Cluster = args[0]
		q.By = r.globals.by
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.RemoveCluster, q, "STALE_REVISION")
		if err != nil {
			return err
		}
		isUnreachable := func(n *witnessv1.ClusterNode) bool { return !n.GetReporting() }
		if c := a.GetCluster(); q.GetForce() || (c.GetEpoch() > 0 && slices.ContainsFunc(c.GetNodes(), isUnreachable)) {
			r.progress.printNote("if corosync.conf still has the quorum device, losing a node now costs quorum: " +
				"run witness-agent cluster leave on both nodes")
		}
		return r.printResponse(a, func(view.View) string { return a.GetCluster().GetName() + " is removed\n" })
	})
	cmd.Flags().BoolVar(&q.Force, "force", false, "remove it even if it uses the vote; a lone node may lose quorum")
	reasonFlag(cmd.Flags(), &q.Reason)
	return cmd
}
