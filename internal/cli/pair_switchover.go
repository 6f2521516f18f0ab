package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairSwitchover() *cobra.Command {
	q := &witnessv1.SwitchoverRequest{}
	var e expectedState
	var noWait, dry bool
	cmd := &cobra.Command{
		Use: "switchover NAME", Short: "swap primary and mirror without data loss",
		Long: `Swap primary and mirror. The primary stops accepting writes and steps down once the mirror has every
commit, so no data is lost. If that fails, it stays primary. The mirror's warnings and expected promotion time
are shown first. A critical warning, such as a missing pg_hba.conf rule, must be confirmed at the prompt or
with --accept-warnings.

Each step is printed as it happens. The switchover runs in the witness, and continues if you interrupt this
command or a node fails.`,
		Example: `  witnessctl pair switchover sales --reason "patch db1"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		if dry {
			return r.dryRunSwitchover(ctx, p.GetId(), q.GetAcceptWarnings())
		}
		if err := r.printInfo("%s", r.newView().Beforehand(p, q.GetTarget())); err != nil {
			return err
		}
		q.Pair, q.By = p.GetId(), r.globals.by
		q.ExpectedRevision, q.ExpectedEpoch = uint64(e.revision), cmp.Or(e.epoch, p.GetEpoch())
		b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER}
		b, err = r.withWarningPrompt(ctx, p.GetMirror(), &q.AcceptWarnings, func() (startedProcedure, error) {
			return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
				a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Switchover, q, e.retryReasons()...)
				return a.GetProcedure(), a, err
			})
		})
		if err != nil {
			return err
		}
		return r.finishProcedure(ctx, b, noWait)
	})
	cmd.Flags().StringVar(&q.Target, "to", "", "the new primary `host` (default: the mirror)")
	acceptWarningsFlag(cmd.Flags(), &q.AcceptWarnings)
	reasonFlag(cmd.Flags(), &q.Reason)
	noWaitFlag(cmd.Flags(), &noWait)
	cmd.Flags().BoolVar(&dry, "dry-run", false, "check whether a switchover could start now, and change nothing")
	e.defineFlags(cmd.Flags())
	registerCompletion(cmd, "to", r.completeHost)
	return cmd
}

// dryRunSwitchover prints the preconditions of a switchover, and what it would move.
func (r *runner) dryRunSwitchover(ctx context.Context, pair string, acceptWarnings bool) error {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainPair, &witnessv1.ExplainPairRequest{Pair: pair})
	if err != nil {
		return err
	}
	a.Verdicts = slices.DeleteFunc(a.GetVerdicts(), func(v *witnessv1.Verdict) bool {
		return v.GetAsked() != "SWITCHOVER"
	})
	text := func(v view.View) string { return v.Explain(a) + v.Moves(a.GetPair()) + v.Beforehand(a.GetPair(), "") }
	if err := r.printResponse(a, text); err != nil {
		return err
	}
	if len(a.GetVerdicts()) == 0 {
		return notReadyError{}
	}
	if v := a.GetVerdicts()[0]; !v.GetOk() && !(acceptWarnings && view.OnlyCriticalWarning(v)) {
		return notReadyError{}
	}
	return nil
}
