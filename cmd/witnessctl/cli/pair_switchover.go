package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const pairSwitchoverHelp = `Swap primary and mirror. The primary stops accepting writes and steps down once the mirror
has every commit, so no data is lost. If that fails, it stays primary. The mirror's warnings and expected
promotion time are shown first. A critical warning, such as a missing pg_hba.conf rule, must be confirmed at
the prompt or with --accept-warnings. Unlogged rows and logical slots that would be lost need
--accept-discard.

Each step is printed as it happens. The switchover runs in the witness, and continues if you interrupt this
command or a node fails. The result says how many client sessions were cut. With pgbouncer.drain in the
agents' configuration, the switchover fails instead of cutting a pooled transaction.

An armed primary with a slow or hung disk is usually killed instead. That cuts all sessions, and keeps what a
failover keeps.

If --to names a replica, this is a planned site switch, which runs as a campaign (see "witnessctl fleet"): the
replica becomes the mirror and takes over, and then a spare in its site becomes its mirror. Commits cross sites
meanwhile, and keep doing so if there is no such spare.`

func (r *runner) pairSwitchover() *cobra.Command {
	q := &witnessv1.SwitchoverRequest{}
	var e expectedState
	o := &campaignOptions{}
	cmd := &cobra.Command{
		Use: "switchover NAME", Short: "swap primary and mirror without data loss",
		Long: pairSwitchoverHelp,
		Example: `  witnessctl pair switchover sales --reason "patch db1"
  witnessctl pair switchover sales --to db3 --dry-run
  witnessctl pair switchover sales --at 02:00`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := r.getPair(ctx, args[0], false)
		if err != nil {
			return err
		}
		p := a.GetPair()
		if o.at != nil || view.FindReplica(p, q.GetTarget()) != nil {
			if err := e.checkPair(p); err != nil {
				return err
			}
			return r.switchByCampaign(ctx, p, q, o)
		}
		if o.dry && q.GetTarget() != "" && q.GetTarget() != p.GetMirror() && len(p.GetReplicas()) > 0 {
			return &client.RefusalError{Reason: "BAD_SPEC", Remedy: "see witnessctl pair show " + p.GetName(),
				Detail: q.GetTarget() + " is neither the mirror nor a replica of pair " + p.GetName()}
		}
		if o.dry {
			return r.dryRunSwitchover(ctx, p.GetId(), q)
		}
		if err := r.printInfo("%s", r.newView().Beforehand(p, q.GetTarget())); err != nil {
			return err
		}
		q.Pair = p.GetId()
		q.By = r.globals.by
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = cmp.Or(e.epoch, p.GetEpoch())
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
		return r.finishProcedure(ctx, b, o.noWait)
	})
	cmd.Flags().StringVar(&q.Target, "to", "", "the new primary `host` (default: the mirror)")
	acceptWarningsFlag(cmd.Flags(), &q.AcceptWarnings)
	acceptDiscardFlag(cmd.Flags(), &q.AcceptDiscard)
	reasonFlag(cmd.Flags(), &q.Reason)
	waitFlag(cmd.Flags(), &o.noWait)
	cmd.Flags().BoolVar(&o.dry, "dry-run", false, "check whether a switchover could start now, and change nothing")
	o.defineAtFlag(cmd, "dry-run", "accept-warnings")
	e.defineFlags(cmd.Flags())
	registerCompletion(cmd, "to", r.completeHost)
	return cmd
}

// switchByCampaign schedules a switchover to the mirror, or runs or schedules a site switch of one pair.
func (r *runner) switchByCampaign(
	ctx context.Context, p *witnessv1.Pair, q *witnessv1.SwitchoverRequest, o *campaignOptions,
) error {
	o.reason = q.GetReason()
	o.order = &witnessv1.CampaignOrder{
		Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_SWITCH, Pairs: []string{p.GetId()},
		To: "host=" + cmp.Or(q.GetTarget(), p.GetMirror()), AtOnce: 1, AcceptDiscard: q.GetAcceptDiscard(),
	}
	if o.at != nil {
		r.warnOfDrainedTarget(p, cmp.Or(q.GetTarget(), p.GetMirror()))
	}
	if view.FindReplica(p, q.GetTarget()) == nil {
		o.order.Kind = witnessv1.CampaignKind_CAMPAIGN_KIND_SWITCHOVER
		return r.scheduleCampaign(ctx, o)
	}
	if q.GetAcceptWarnings() {
		return &cmdline.UsageError{Text: "--accept-warnings does not apply to a replica",
			Remedy: "make it the mirror first: witnessctl pair replace-mirror " + p.GetName() + " --host " + q.GetTarget()}
	}
	if err := checkSwitchToReplica(p, q.GetTarget()); err != nil {
		return err
	}
	v := r.newView()
	if err := r.printInfo("%s%s", v.Beforehand(p, q.GetTarget()), v.SiteSwitchCost(p, q.GetTarget())); err != nil {
		return err
	}
	c, err := r.runCampaign(ctx, o)
	if c.GetOutcome() != nil {
		if now, readErr := r.getPair(ctx, p.GetId(), false); readErr == nil {
			return cmp.Or(err, r.printInfo("now %s\n", view.Line(now.GetPair())))
		}
	}
	return err
}

// checkSwitchToReplica returns the witness's objection to a site switch at once if it needs the operator. The campaign
// would retry for a minute, which prolongs the outage if the primary's site is lost.
func checkSwitchToReplica(p *witnessv1.Pair, target string) error {
	replica := view.FindReplica(p, target)
	refusal := &client.RefusalError{Reason: replica.GetBlocked().GetReason(), Detail: replica.GetBlocked().GetDetail()}
	switch {
	case view.PrimaryUnreachable(p):
		return &client.RefusalError{Reason: "PRIMARY_SILENT", Remedy: view.FailoverRemedy(p),
			Detail: "a switchover needs the primary, and " + p.GetPrimary() + " is unreachable"}
	case refusal.Reason == "HOST_SILENT":
		refusal.Remedy = "start " + target + " and its agent, or choose another host"
	case refusal.Reason != "" && replica.GetReplica().GetDelay().AsDuration() > 0:
		refusal.Remedy = "choose another host, or run witnessctl replica add " + p.GetName() + " --host " + target +
			" --delay 0"
	default:
		return nil
	}
	return refusal
}

// dryRunSwitchover prints the preconditions of a switchover, and what it would move.
func (r *runner) dryRunSwitchover(ctx context.Context, pair string, q acceptor) error {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainPair, &witnessv1.ExplainPairRequest{Pair: pair})
	if err != nil {
		return err
	}
	a.Verdicts = slices.DeleteFunc(a.GetVerdicts(), func(v *witnessv1.Verdict) bool {
		return v.GetAsked() != "SWITCHOVER"
	})
	passes := slices.ContainsFunc(a.GetVerdicts(), func(v *witnessv1.Verdict) bool {
		isBlocking := func(c *witnessv1.Precondition) bool { return blocks(c, q) }
		return v.GetOk() || (view.NeededFlags(v) != nil && !slices.ContainsFunc(v.GetPreconditions(), isBlocking))
	})
	err = r.printResponse(a, func(v view.View) string {
		if q.GetAcceptWarnings() {
			v.Accepted = append(v.Accepted, view.AcceptWarningsFlag)
		}
		if q.GetAcceptDiscard() {
			v.Accepted = append(v.Accepted, view.AcceptDiscardFlag)
		}
		text := v.Explain(a) + v.Moves(a.GetPair()) + v.Beforehand(a.GetPair(), "")
		if !passes {
			text += "the switchover would be refused; see the failed checks above\n"
		}
		return text
	})
	if err != nil || passes {
		return err
	}
	return notReadyError{}
}
