package main

import (
	"context"

	"github.com/spf13/cobra"
)

func (r *run) procedureWait() *cobra.Command {
	cmd := &cobra.Command{
		Use: "wait ID", Short: "wait for a procedure to finish",
		Long: `Print the steps of a procedure until it finishes. The exit code is 0 if it succeeded, and 5 if it
failed.`,
		Args: names("ID"), ValidArgsFunction: r.completeProcedure,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		return r.wait(ctx, args[0], "procedure "+args[0], false)
	})
	return cmd
}
