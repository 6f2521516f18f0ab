package cli

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/cli/usage"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairFailover() *cobra.Command {
	q := &witnessv1.ForceFailoverRequest{}
	var e expectedState
	var force, noWait bool
	cmd := &cobra.Command{
		Use: "failover NAME --force --epoch N", Short: "force a failover, at the risk of data loss",
		Long: `Promote the mirror although the witness would not do so automatically. If both hosts are up, use
switchover instead, which loses no data.

--epoch is the epoch that pair show prints, a counter that rises with each promotion. If it has changed,
nothing is done. The witness first asks the primary to step down, over every path. If the primary does not
respond:

  - if it needs a write lease (the pair was armed), the witness waits for the lease to expire,
    and no data is lost;
  - if it runs standalone (exposed or paused), commits may be lost (--accept-loss), and it may still
    accept writes. Confirm that it is powered off or isolated from its clients, at the prompt or with
    --host-off HOST, unless the witness has a fencing command that succeeds.

A wrong confirmation causes split brain: two primaries. There is no prompt if stdin is not a terminal.`,
		Example: `  witnessctl pair failover sales --force --epoch 7 --accept-loss --host-off db1 --reason "db1 burnt down"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		switch {
		case !force:
			return usage.Errorf("a forced failover needs --force; if both hosts are up, use: witnessctl pair switchover %s",
				args[0])
		case q.GetExpectedEpoch() == 0:
			return usage.Errorf("a forced failover needs --epoch with the current epoch: see witnessctl pair show %s", args[0])
		}
		q.ExpectedRevision = uint64(e.revision)
		b, err := r.forceFailover(ctx, args[0], q, &e)
		if err != nil {
			return err
		}
		return r.finishProcedure(ctx, b, noWait)
	})
	flags := cmd.Flags()
	flags.BoolVar(&force, "force", false, "confirm the forced failover (required)")
	flags.Uint64Var(&q.ExpectedEpoch, "epoch", 0, "the pair's `epoch`, from pair show (required)")
	flags.BoolVar(&q.AcceptLoss, "accept-loss", false, "accept the loss of commits that the mirror lacks")
	flags.StringVar(&q.HostOff, "host-off", "", "confirm that this `host`, the primary, is powered off or isolated")
	reasonFlag(flags, &q.Reason)
	noWaitFlag(flags, &noWait)
	flags.Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	registerCompletion(cmd, "host-off", r.completeHost)
	return cmd
}

// forceFailover requests a forced failover. The user is prompted only if the witness demands it, because only the
// witness knows whether the primary responds and whether a fencing command exists.
func (r *runner) forceFailover(
	ctx context.Context, name string, q *witnessv1.ForceFailoverRequest, e *expectedState,
) (startedProcedure, error) {
	a, err := r.getPair(ctx, name, false)
	if err != nil {
		return startedProcedure{}, err
	}
	p := a.GetPair()
	q.Pair, q.By = p.GetId(), r.globals.by
	if q.GetAcceptLoss() {
		if err := r.printInfo("%s\n", view.Loss(p)); err != nil {
			return startedProcedure{}, err
		}
	}
	return r.withHostOffPrompt(ctx, p.GetPrimary(), &q.HostOff, func() (startedProcedure, error) {
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED}
		return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
			a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ForceFailover, q, e.retryReasons()...)
			return a.GetProcedure(), a, err
		})
	})
}
