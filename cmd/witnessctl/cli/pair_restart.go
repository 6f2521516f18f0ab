package cli

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const pairRestartHelp = `Do a rolling restart, to apply the settings that "witnessctl pair show" lists as pending.
The mirror restarts first. Then the pair switches over, and the former primary restarts as the mirror. The
hosts have swapped roles afterwards. Unlike a plain restart, this one empties unlogged tables, also with
--interrupt, so it needs --accept-discard if they have rows.

If the mirror cannot take over, nothing is restarted unless you pass --interrupt, which restarts the primary
in place, with downtime. No restart lowers PostgreSQL's max_connections or another setting that must not be
lower on a standby than on the primary: see docs/guides/change-settings.md.

Replicas restart before the mirror, one at a time; a failure there is only a warning. This command drives that
part, and waits for it regardless of --wait. --interrupt restarts no replica.`

func (r *runner) pairRestart() *cobra.Command {
	q := &witnessv1.RestartRequest{}
	var e expectedState
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART}}
	cmd := &cobra.Command{
		Use: "restart NAME", Short: "restart a pair's databases, one at a time",
		Long:    pairRestartHelp,
		Example: `  witnessctl pair restart sales --reason "more connections"`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		// An unset variable in a script must not restart the primary.
		if q.GetReplica() == "" && cmd.Flags().Changed("host") {
			return cmdline.UsageErrorf("--host needs a host")
		}
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		if o.at != nil {
			if err := e.checkPair(p); err != nil {
				return err
			}
			o.order.Pairs = []string{p.GetId()}
			o.reason = q.GetReason()
			o.order.AcceptDiscard = q.GetAcceptDiscard()
			r.warnOfDrainedTarget(p, p.GetMirror())
			return r.scheduleCampaign(ctx, o)
		}
		q.Pair = p.GetId()
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = cmp.Or(e.epoch, p.GetEpoch())
		rolling := !q.GetInterrupt() && q.GetReplica() == ""
		if rolling {
			if err := r.printInfo("%s", r.newView().BeforeRestart(p)); err != nil {
				return err
			}
		}
		b, err := r.withWarningPrompt(ctx, p.GetMirror(), &q.AcceptWarnings, func() (startedProcedure, error) {
			if rolling && len(p.GetReplicas()) > 0 {
				if err := r.restartReplicas(ctx, q, &e); err != nil {
					return startedProcedure{}, err
				}
				// It was checked, and each restart has raised it.
				e.revision = 0
				q.ExpectedRevision = 0
			}
			return r.startRestart(ctx, p, q, &e)
		})
		if err != nil {
			return err
		}
		return r.finishProcedure(ctx, b, o.noWait)
	})
	cmd.Flags().BoolVar(&q.Interrupt, "interrupt", false,
		"restart the primary in place, with downtime")
	cmd.Flags().StringVar(&q.Replica, "host", "", "restart only the replica on this `host`")
	cmd.MarkFlagsMutuallyExclusive("interrupt", "host")
	registerCompletion(cmd, "host", r.completeReplica)
	acceptWarningsFlag(cmd.Flags(), &q.AcceptWarnings)
	acceptDiscardFlag(cmd.Flags(), &q.AcceptDiscard)
	reasonFlag(cmd.Flags(), &q.Reason)
	waitFlag(cmd.Flags(), &o.noWait)
	o.defineAtFlag(cmd, "interrupt", "host", "accept-warnings")
	e.defineFlags(cmd.Flags())
	return cmd
}

func (r *runner) startRestart(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.RestartRequest, e *expectedState,
) (startedProcedure, error) {
	b := startedProcedure{pair: p, kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART}
	if !q.GetInterrupt() {
		b.target = cmp.Or(q.GetReplica(), p.GetMirror())
	}
	return r.startProcedure(ctx, b, q.GetReason(), func() (string, proto.Message, error) {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Restart, q, e.retryReasons()...)
		return a.GetProcedure(), a, err
	})
}

// restartReplicas restarts each replica, unless the rolling restart that q requests would then be refused. Replicas
// go first because PostgreSQL stops replay on a standby whose limits are lower than its primary's.
func (r *runner) restartReplicas(ctx context.Context, q *witnessv1.RestartRequest, e *expectedState) error {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainPair, &witnessv1.ExplainPairRequest{Pair: q.GetPair()})
	if err != nil {
		return err
	}
	p := a.GetPair()
	if err := cmp.Or(e.checkPair(p), checkSwitchover(a, q)); err != nil {
		return err
	}
	for _, c := range p.GetReplicas() {
		one := proto.CloneOf(q)
		one.Replica = view.ReplicaHost(c)
		one.ExpectedRevision = 0
		failure, err := r.restartReplica(ctx, p, one)
		if err != nil {
			return err
		}
		if failure != "" {
			r.printStderr("warning: the restart of replica %[1]s failed: %[2]s\n  do:  witnessctl pair restart %[3]s "+
				"--host %[1]s\n", one.GetReplica(), table.Clean(failure), p.GetName())
		}
	}
	return nil
}

// restartReplica waits for one replica's restart. A failure concerns only that replica, while an error ends the
// command.
func (r *runner) restartReplica(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.RestartRequest,
) (failure string, err error) {
	b, err := r.startRestart(ctx, p, q, &expectedState{})
	if refusal, ok := errors.AsType[*client.RefusalError](err); ok && status.Code(err) != codes.PermissionDenied &&
		refusal.Reason != "STALE_EPOCH" && refusal.Reason != "PROCEDURE_UNDER_WAY" {
		return refusal.Detail, nil
	}
	if err != nil {
		return "", err
	}
	what := "restart of replica " + q.GetReplica()
	if err := r.printInfo("%s: procedure %s\n", what, b.id); err != nil {
		return "", err
	}
	w, err := r.watchProcedure(ctx, b.id, what, true)
	if err != nil {
		r.progress.printNote("the remaining hosts were not restarted: repeat this command")
		return "", err
	}
	if w.outcome.GetDone() {
		return "", nil
	}
	return cmp.Or(w.outcome.GetDetail(), "the witness gives no reason"), nil
}

// checkSwitchover returns the first failed precondition of a switchover as a refusal, or nil.
func checkSwitchover(a *witnessv1.ExplainPairResponse, q acceptor) error {
	for _, v := range a.GetVerdicts() {
		for _, c := range v.GetPreconditions() {
			if v.GetAsked() == "SWITCHOVER" && blocks(c, q) {
				refusal := &client.RefusalError{Reason: c.GetReason(), Detail: c.GetDetail()}
				if mirror := a.GetPair().GetMirror(); c.GetReason() == "HOST_DRAINED" && isDrained(a.GetPair(), mirror) {
					refusal.Remedy = "witnessctl host undrain " + mirror
				}
				return refusal
			}
		}
	}
	return nil
}
