package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
)

func (r *runner) procedureWait() *cobra.Command {
	cmd := &cobra.Command{
		Use: "wait ID", Short: "wait for a procedure to finish",
		Long: `Print the steps of a procedure until it finishes. The exit code is 0 if it succeeded, and 5 if it
failed.`,
		Args: exactArgs("ID"), ValidArgsFunction: r.completeProcedure,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		return r.followProcedure(ctx, args[0], "procedure "+args[0], false)
	})
	cmdline.DefineWait(cmd.Flags(), nil, 0, waitUsage)
	return cmd
}
