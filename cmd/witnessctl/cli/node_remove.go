package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) nodeRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove ID", Short: "remove a node from the witness permanently",
		Long: `Remove a node from the witness permanently. It can rejoin only with an empty data directory. A removal
that would leave no majority of reachable voters is refused.

Revoke its certificate afterwards: the Raft port accepts any valid node certificate of this witness.

` + replaceNodeHelp,
		Args: exactArgs("ID"), ValidArgsFunction: r.completeNode,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		r.extendTimeout()
		a, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.RemoveNode, &witnessv1.RemoveNodeRequest{Id: args[0]})
		if err != nil {
			return err
		}
		return r.printResponse(a, func(view.View) string {
			return fmt.Sprintf("removed %[1]s from the witness\nnext:\n  1. stop witnessd on %[1]s, if it still runs\n"+
				"  2. revoke its certificate: witnessctl certs revoke, and copy revoked.crl to every node and host\n"+
				"  3. take its address out of the endpoints of witnessctl and the agents, unless a new node reuses it\n",
				args[0])
		})
	})
	return cmd
}
