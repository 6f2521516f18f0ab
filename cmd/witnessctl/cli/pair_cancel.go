package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairCancel() *cobra.Command {
	q := &witnessv1.CancelOperationRequest{}
	var e expectedState
	cmd := &cobra.Command{
		Use: "cancel NAME", Short: "end a running reclone, restart, exchange, upgrade or drill",
		Long: `Cancel the pair's running operation. An unfinished reclone leaves the old data in place. An upgrade rolls
back, unless the new version may have accepted writes. A switchover can be canceled during its checkpoint, and no
other change of primary at all.

The command returns once the witness has recorded the request; pair show reports what the hosts still do.
If an operation is scheduled for the pair, the output gives the command that cancels it.`,
		Example: `  witnessctl pair cancel sales --reason "the clone saturates the network"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		before, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		what := "the running operation"
		for _, a := range before.GetPair().GetCondition().GetActivities() {
			if a.GetCancelable() && (q.GetOperation() == "" || q.GetOperation() == a.GetId()) {
				// The id keeps the witness from canceling another operation than the one that is printed.
				q.Operation, what = a.GetId(), describeActivity(a)
			}
		}
		q.Pair = args[0]
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = e.epoch
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.CancelOperation, q, e.retryReasons()...)
		if err != nil {
			return err
		}
		if err := r.printInfo("canceled: %s\n", table.Clean(what)); err != nil {
			return err
		}
		return r.printChangedPair(a)
	})
	cmd.Flags().StringVar(&q.Operation, "id", "", "cancel only the procedure or drill with this `ID`")
	reasonFlag(cmd.Flags(), &q.Reason)
	e.defineFlags(cmd.Flags())
	return cmd
}

func describeActivity(a *witnessv1.Activity) string {
	text := a.GetName()
	if a.GetHost() != "" {
		text += " on " + a.GetHost()
	}
	return text + " (" + a.GetId() + ")"
}
