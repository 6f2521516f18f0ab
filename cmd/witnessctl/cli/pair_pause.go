package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairPause() *cobra.Command {
	q := &witnessv1.PauseRequest{}
	var e expectedState
	var observe bool
	cmd := &cobra.Command{
		Use: "pause NAME --reason TEXT", Short: "turn automatic failover off",
		Long: `Turn automatic failover off (maintenance mode). The primary keeps running without a write lease, and the
mirror is promoted only on request. With --observe, events record what the witness would have done.

A pause lasts until pair resume. pair list shows the reason. Meanwhile no scheduled operation, weekly drill
or failback starts in the pair.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if q.GetReason() == "" {
			return cmdline.UsageErrorf("a pause needs --reason, for the next person on call")
		}
		q.Pair = args[0]
		q.By = r.globals.by
		q.Mode = witnessv1.Mode_MODE_MANUAL
		if observe {
			q.Mode = witnessv1.Mode_MODE_OBSERVE
		}
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = e.epoch
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Pause, q, e.retryReasons()...)
		if err != nil {
			return err
		}
		return r.printChangedPair(a)
	})
	cmd.Flags().BoolVar(&observe, "observe", false, "record in the events what the witness would have done")
	reasonFlag(cmd.Flags(), &q.Reason)
	e.defineFlags(cmd.Flags())
	return cmd
}
