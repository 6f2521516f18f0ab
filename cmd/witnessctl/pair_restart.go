package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) pairRestart() *cobra.Command {
	q := &witnessv1.RestartRequest{}
	var e expected
	var noWait bool
	cmd := &cobra.Command{
		Use: "restart NAME", Short: "restart both databases, one after the other",
		Long: `Restart both databases, to apply settings that need it; "witnessctl pair show" names them. The mirror is
restarted first. Then a switchover makes it the primary, and the former primary is restarted as its mirror. So
the hosts have changed places afterwards.

If no mirror can take over, nothing is restarted, unless you say --interrupt: then the primary is restarted in
place, and clients have no database meanwhile. Use --interrupt also to lower a setting that must not be lower
on the mirror than on the primary, such as max_connections.`,
		Example: `  witnessctl pair restart sales --reason "more connections"`,
		Args:    names("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		if !q.GetInterrupt() {
			if err := r.tell("%s", r.view().Beforehand(p, "")); err != nil {
				return err
			}
		}
		q.Pair, q.By = p.GetId(), r.globals.by
		q.ExpectedRevision, q.ExpectedEpoch = uint64(e.revision), cmp.Or(e.epoch, p.GetEpoch())
		b := begun{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART}
		b, err = r.acceptingWarnings(ctx, p.GetMirror(), &q.AcceptWarnings, func() (begun, error) {
			return r.begin(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
				a, err := admin(ctx, r, witnessv1.AdminServiceClient.Restart, q, e.again()...)
				return a.GetProcedure(), a, err
			})
		})
		if err != nil {
			return err
		}
		return r.carry(ctx, b, noWait)
	})
	cmd.Flags().BoolVar(&q.Interrupt, "interrupt", false,
		"restart the primary in place; clients have no database meanwhile")
	acceptWarningsFlag(cmd.Flags(), &q.AcceptWarnings)
	reasonFlag(cmd.Flags(), &q.Reason)
	noWaitFlag(cmd.Flags(), &noWait)
	e.define(cmd.Flags())
	return cmd
}
