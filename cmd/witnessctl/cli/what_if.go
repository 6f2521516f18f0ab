package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) whatIf() *cobra.Command {
	q := &witnessv1.ListPredictionsRequest{}
	var code bool
	cmd := &cobra.Command{
		Use: "what-if --lose WHAT", Short: "predict the effect of losing hosts, nodes or a site",
		Long: `Predict what would happen to each pair if the given hosts and nodes all failed now. Nothing is changed.

WHAT is host=NAME, node=NAME, or a location such as site=north or rack=4, which selects all hosts and nodes
with that label under "place" in their configuration. If several sites have a rack 4, write site=north/rack=4.

  stays down  no writes until a failed machine returns or an operator intervenes; also a strict
              pair whose commits would wait
  unknown     the witness lacks current information, or an operation is in progress
  fails over  the mirror or the site standby takes over; AFTER is the write downtime
  stays up    the primary keeps accepting writes

A corosync cluster keeps quorum, regains it on its other node, or is without quorum.

Unaffected pairs and clusters are only counted, and long lists are shortened; -o json has all.`,
		Example: `  witnessctl what-if --lose site=north
  witnessctl what-if --lose host=db7,node=w2 --exit-code || exit 1   # before both are restarted`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		if len(q.GetLost()) == 0 {
			return cmdline.UsageErrorf("--lose is required, for example --lose host=db1")
		}
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPredictions, q)
		if err != nil {
			return err
		}
		if err := r.printResponse(a, func(v view.View) string { return v.WhatIf(a) }); err != nil {
			return err
		}
		if code && slices.ContainsFunc(slices.Concat(a.GetPairs(), a.GetClusters()), view.Unserved) {
			return notReadyError{}
		}
		return nil
	})
	cmd.Flags().StringSliceVar(&q.Lost, "lose", nil,
		"`selector` of what fails: host=NAME, node=NAME or a location such as site=north; repeatable or comma-separated")
	cmd.Flags().BoolVar(&code, "exit-code", false,
		"exit with 3 if a pair would stay down or a cluster without quorum, or if that is unknown")
	registerCompletion(cmd, "lose", r.completeLost)
	return cmd
}

// completeLost offers the hosts and location labels of all pairs, and the hosts of all clusters.
func (r *runner) completeLost(
	cmd *cobra.Command, _ []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	var found []cobra.Completion
	for _, p := range r.listPairsQuickly(cmd) {
		for _, m := range view.AllMembers(p) {
			found = append(append(found, "host="+m.GetHost()), m.GetPlace()...)
		}
	}
	for _, c := range r.listClustersQuickly(cmd) {
		found = append(found, placeSelectors(c.Hosts())...)
	}
	slices.Sort(found)
	others := func(s string) bool { return !strings.HasPrefix(s, prefix) }
	return slices.DeleteFunc(slices.Compact(found), others), cobra.ShellCompDirectiveNoFileComp
}
