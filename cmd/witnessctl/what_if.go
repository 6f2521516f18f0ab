package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) whatIf() *cobra.Command {
	q := &witnessv1.ListPredictionsRequest{}
	var code bool
	cmd := &cobra.Command{
		Use: "what-if --lose WHAT", Short: "say what losing hosts, nodes or a site would do to the pairs",
		Long: `Say what would become of each pair if hosts and nodes were lost now, all of them at once. Nothing is touched.

WHAT is host=NAME, node=NAME, or a place, such as site=north or rack=4: all hosts and nodes whose configuration
says that they stand there ("place"). If several sites have a rack 4, name one of them: site=north/rack=4.

  stays down  nobody serves until something that was lost is back, or a person decides
  not known   it depends on what the witness does not know now, or on what is under way
  moves       the mirror takes over; AFTER is how long nobody serves until then
  serves on   the primary does

Pairs that notice nothing are only counted, and of many with one fate the first are shown; -o json has all.`,
		Example: `  witnessctl what-if --lose site=north
  witnessctl what-if --lose host=db7,node=w2 --exit-code || exit 1   # before both are restarted`,
		Args: names(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.does(func(ctx context.Context, _ []string) error {
		if len(q.GetLost()) == 0 {
			return usagef("nothing is named that would be lost; add --lose, such as --lose host=db1")
		}
		a, err := admin(ctx, r, witnessv1.AdminServiceClient.ListPredictions, q)
		if err != nil {
			return err
		}
		if err := r.show(a, func(v view.View) string { return v.WhatIf(a) }); err != nil {
			return err
		}
		if code && slices.ContainsFunc(a.GetPairs(), view.Unserved) {
			return notReady{}
		}
		return nil
	})
	cmd.Flags().StringSliceVar(&q.Lost, "lose", nil,
		"`what` is lost: host=NAME, node=NAME or a place such as site=north; repeat it or separate by commas")
	cmd.Flags().BoolVar(&code, "exit-code", false, "exit with 3 if a pair would stay down, or if that is not known")
	complete(cmd, "lose", r.completeLost)
	return cmd
}

// completeLost offers the hosts and the places that pairs are known to be in.
func (r *run) completeLost(
	cmd *cobra.Command, _ []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	var found []cobra.Completion
	for _, p := range r.known(cmd) {
		for _, m := range p.GetMembers() {
			found = append(append(found, "host="+m.GetHost()), m.GetPlace()...)
		}
	}
	slices.Sort(found)
	others := func(s string) bool { return !strings.HasPrefix(s, prefix) }
	return slices.DeleteFunc(slices.Compact(found), others), cobra.ShellCompDirectiveNoFileComp
}
