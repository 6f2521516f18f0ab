package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) pairList() *cobra.Command {
	q := &witnessv1.ListPairsRequest{}
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "show all pairs on one screen, problems first",
		Long: `Show all pairs on one screen. Those that need attention come first and have a "!".

STATE is the worst that is known about a pair:
  TWO PRIMARIES       both hosts say that they serve: stop one of them now
  no primary serving  the primary's agent is there, but clients cannot write
  primary silent      the witness does not hear the primary's agent
  restored            the witness was restored and waits for the epoch files of both agents
  exposed             the primary commits alone: its mirror is gone or behind
  not ready           something prevents a failover: see pair explain
  forming             new: waits for both agents
  failing over, switching over, forced failover, reinstating, removing
                      a procedure is under way
  paused, observing   nothing happens without an operator
  armed               the mirror takes over if the primary is lost

LAG is how far the mirror is behind; synced means that commits wait for it. AGE is the age of the older of the
two hosts' reports. A "!" after a host means that its agent's report is overdue.`,
		Args: names(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.does(func(ctx context.Context, _ []string) error {
		a, err := admin(ctx, r, witnessv1.AdminServiceClient.ListPairs, q)
		if err != nil {
			return err
		}
		return r.show(a, func(v view.View) string { return v.List(a.GetPairs(), a.GetAsOf()) })
	})
	staleFlag(cmd.Flags(), &q.Stale)
	return cmd
}
