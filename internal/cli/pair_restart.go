package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairRestart() *cobra.Command {
	q := &witnessv1.RestartRequest{}
	var e expectedState
	var noWait bool
	cmd := &cobra.Command{
		Use: "restart NAME", Short: "restart both databases, one at a time",
		Long: `Do a rolling restart, to apply the settings that "witnessctl pair show" lists as pending. The mirror
restarts first. Then the pair switches over, and the former primary restarts as the mirror. The hosts have
swapped roles afterwards.

If the mirror cannot take over, nothing is restarted unless you pass --interrupt, which restarts the primary
in place, with downtime. Use --interrupt also to lower a setting that must not be lower on the mirror than on
the primary, such as max_connections.`,
		Example: `  witnessctl pair restart sales --reason "more connections"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		if !q.GetInterrupt() {
			if err := r.printInfo("%s", r.newView().Beforehand(p, "")); err != nil {
				return err
			}
		}
		q.Pair, q.By = p.GetId(), r.globals.by
		q.ExpectedRevision, q.ExpectedEpoch = uint64(e.revision), cmp.Or(e.epoch, p.GetEpoch())
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART}
		b, err = r.withWarningPrompt(ctx, p.GetMirror(), &q.AcceptWarnings, func() (startedProcedure, error) {
			return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
				a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Restart, q, e.retryReasons()...)
				return a.GetProcedure(), a, err
			})
		})
		if err != nil {
			return err
		}
		return r.finishProcedure(ctx, b, noWait)
	})
	cmd.Flags().BoolVar(&q.Interrupt, "interrupt", false,
		"restart the primary in place, with downtime")
	acceptWarningsFlag(cmd.Flags(), &q.AcceptWarnings)
	reasonFlag(cmd.Flags(), &q.Reason)
	noWaitFlag(cmd.Flags(), &noWait)
	e.defineFlags(cmd.Flags())
	return cmd
}
