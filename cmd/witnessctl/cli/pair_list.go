package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairList() *cobra.Command {
	q := &witnessv1.ListPairsRequest{}
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "list all pairs, problems first",
		Long: `List all pairs. Those that need attention come first and are marked "!".

STATE is the most serious condition of a pair:
  TWO PRIMARIES        split brain: two hosts accept writes; stop one now
  no primary serving   the primary's agent is reporting, but clients cannot write
  primary unreachable  the primary's agent is not reporting to the witness
  commits wait         the pair is strict and has no synchronous standby, so clients cannot commit
  restored             the witness was restored and is waiting for the agents' epoch files
  exposed              running without a synchronous standby, so no automatic failover
  not ready            something blocks a failover: see pair explain
  at risk              would fail over, but a host has a critical warning
  forming              new, and waiting for both agents
  failing over, switching over, forced failover, forced promotion, site failover, replacing mirror,
  reinstating, restarting, recloning, upgrading, removing
                       a procedure is in progress
  paused, observing    automatic failover is turned off
  watched              only monitored: the witness does not manage its failover
  armed                ready to fail over automatically
  unknown              only a node's stored state was read: with --stale, or without a leader (exit code 4)

EPOCH rises with each promotion. LEASE shows whether the primary needs a write lease; that of an exposed
or paused pair needs none. LAG is the replication lag; synced means that commits wait for the mirror.
AGE is the age of the older of the two hosts' reports. A "!" after a host means that its report is overdue.
REPLICAS, shown if there are any, is how many of them replicate.`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, q)
		if err != nil {
			return r.diagnoseUnavailable(err, func(v view.View) (string, error) {
				a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{Stale: true})
				if err == nil { // Not on stdout, where a script would find "armed".
					r.printStderr("%s", v.List(a.GetPairs(), a.GetAsOf()))
				}
				return "", err
			})
		}
		return r.printResponse(a, func(v view.View) string { return v.List(a.GetPairs(), a.GetAsOf()) })
	})
	staleFlag(cmd.Flags(), &q.Stale)
	return cmd
}
