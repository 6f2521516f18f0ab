package cli

import (
	"context"

	"github.com/spf13/cobra"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairResume() *cobra.Command {
	q := &witnessv1.ResumeRequest{}
	var e expectedState
	cmd := &cobra.Command{
		Use: "resume NAME", Short: "turn automatic failover back on",
		Long: `Turn automatic failover back on. The pair arms once the primary has verified that the mirror has caught
up, which takes a moment: see pair watch.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q.Pair = args[0]
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = e.epoch
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Resume, q, e.retryReasons()...)
		if err != nil {
			return err
		}
		return r.printChangedPair(a)
	})
	reasonFlag(cmd.Flags(), &q.Reason)
	e.defineFlags(cmd.Flags())
	return cmd
}
