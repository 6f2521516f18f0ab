package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) clusterCommand() *cobra.Command {
	return groupCommand("cluster", "manage corosync clusters that use the witness as quorum device",
		"A cluster is a two-node corosync cluster, such as Pacemaker or Proxmox, that gets its third vote from the\n"+
			"witness. Clusters and pairs share one set of names.",
		r.clusterList(), r.clusterShow(), r.clusterExplain(), r.clusterAdd(), r.clusterSet(), r.clusterForce(),
		r.clusterRemove())
}

func (r *runner) clusterList() *cobra.Command {
	q := &witnessv1.ListClustersRequest{}
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "list all clusters, problems first",
		Long: `List all clusters. Those that need attention come first and are marked "!".

STATE is the most serious condition of a cluster:
  BOTH QUORATE  split brain: each node reports quorum without the other
  no vote       no reporting node has the witness's vote or can get it
  no quorum     corosync reports no quorum, although it should have enough votes
  deciding      a node is alone and waits for the vote
  unknown       a node that may have the vote is not reporting, or the data is stale
  on one node   one node has the vote alone
  not ready     the nodes are connected, but losing one may cost quorum: see cluster explain
  at risk       ready, but with a critical warning
  forming       new, and waiting for both nodes
  whole         the nodes are connected, and either would keep quorum alone

QUORUM names the nodes that report quorum now. EPOCH rises whenever the vote moves.`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListClusters, q)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.ClusterList(a) })
	})
	staleFlag(cmd.Flags(), &q.Stale)
	return cmd
}

func (r *runner) clusterShow() *cobra.Command {
	var stale bool
	cmd := &cobra.Command{
		Use: "show NAME", Short: "show a cluster's quorum and nodes",
		Long: `Show which nodes have quorum, whether the cluster can lose a node, and what to do if not. RING identifies a
corosync membership, and MEMBERS are its node ids. A "?" stands for a value without a current report.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completeCluster,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := r.getCluster(ctx, args[0], stale)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.ClusterSummary(a) })
	})
	staleFlag(cmd.Flags(), &stale)
	return cmd
}

func (r *runner) clusterExplain() *cobra.Command {
	var code bool
	cmd := &cobra.Command{
		Use: "explain NAME", Short: "explain whether a cluster would keep quorum",
		Long:    `Predict the effect of losing either node or the whole witness, and show why a node does not get the vote.`,
		Example: `  witnessctl cluster explain files --exit-code >/dev/null || echo "files cannot lose a node"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completeCluster,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := r.getCluster(ctx, args[0], false)
		if err != nil {
			return err
		}
		err = r.printResponse(a, func(v view.View) string { return v.ClusterExplain(a) })
		if err == nil && code && !view.ClusterWithLosses(a).Protected() {
			return notReadyError{}
		}
		return err
	})
	cmd.Flags().BoolVar(&code, "exit-code", false, "exit with 3 unless the cluster can lose either node")
	return cmd
}

func (r *runner) getCluster(ctx context.Context, name string, stale bool) (*witnessv1.GetClusterResponse, error) {
	return callAdmin(ctx, r, witnessv1.AdminServiceClient.GetCluster,
		&witnessv1.GetClusterRequest{Cluster: name, Stale: stale})
}

func (r *runner) listClusters(ctx context.Context, stale bool) ([]view.Cluster, error) {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListClusters, &witnessv1.ListClustersRequest{Stale: stale})
	return view.ClustersOf(a.GetClusters(), a.GetAsOf().GetStale()), err
}
