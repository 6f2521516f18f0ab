package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) nodeTransfer() *cobra.Command {
	q := &witnessv1.TransferLeadershipRequest{}
	cmd := &cobra.Command{
		Use: "transfer", Short: "transfer leadership to another node",
		Long: `Transfer leadership to another node, for example before you upgrade the leader. No pair is affected. The
transfer is refused if the node is behind or the leader cannot reach its API.`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		a, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.TransferLeadership, q)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(view.View) string {
			if a.GetLeader() == "" {
				return "the leader has stepped down; the new leader is not known yet: see witnessctl status\n"
			}
			return fmt.Sprintf("%s is now the leader\n", a.GetLeader())
		})
	})
	cmd.Flags().StringVar(&q.To, "to", "", "`node` to become the leader (default: the most up-to-date one)")
	registerCompletion(cmd, "to", r.completeNode)
	return cmd
}
