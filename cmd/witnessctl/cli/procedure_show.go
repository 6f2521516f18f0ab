package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) procedureShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show ID", Short: "show a procedure's current step or result",
		Args: exactArgs("ID"), ValidArgsFunction: r.completeProcedure,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.GetProcedure,
			&witnessv1.GetProcedureRequest{Procedure: args[0]})
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.Procedure(a.GetState()) })
	})
	return cmd
}
