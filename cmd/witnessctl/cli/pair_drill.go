package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairDrill() *cobra.Command {
	var d drillOptions
	cmd := &cobra.Command{
		Use: "drill NAME", Short: "test a failover and measure its downtime",
		Long: `Test the loss of a pair's primary. With --dry-run, or without --switchover or --pull-plug, it only shows
whether a drill could start now, its steps, and the expected write downtime.

  --switchover  switch over to the mirror, then switch back
  --pull-plug   simulate a host failure, then fail back

With --pull-plug the primary's agent stops reporting, its port is closed, its database is killed, and the
mirror takes over.

Clients are disconnected twice. A test client on the mirror's host measures the write downtime, and finally
verifies every acknowledged row. The result goes into the audit log; see "witnessctl report".

A drill starts only if the pair, its hosts and the witness are fully healthy, and only one runs per site at a
time. It continues if you interrupt this command. --stop aborts it, as does any other change to the pair. It
then does not fail back, but a plug that is already pulled still causes its failover.

Confirm a drill by typing the primary's name, or with --confirm.`,
		Example: `  witnessctl pair drill sales --dry-run
  witnessctl pair drill sales --pull-plug --reason "drill of the fourth quarter"`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if d.stop {
			return r.stopDrill(ctx, args[0])
		}
		return r.runDrill(ctx, args[0], &d)
	})
	flags := cmd.Flags()
	flags.BoolVar(&d.switchover, drillSwitchover, false, "switch over to the mirror and back")
	flags.BoolVar(&d.plug, drillPlug, false, "simulate the loss of the primary's host, then fail back")
	flags.BoolVar(&d.stop, "stop", false, "abort the running drill")
	flags.StringVar(&d.confirmed, "confirm", "", "confirm the interruption by naming the primary `host`")
	flags.BoolVar(&d.dry, "dry-run", false, "show the plan, and change nothing")
	acceptDiscardFlag(flags, &d.request.AcceptDiscard)
	waitFlag(flags, &d.noWait)
	reasonFlag(flags, &d.request.Reason)
	cmd.MarkFlagsMutuallyExclusive(drillSwitchover, drillPlug, "stop")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "stop")
	registerCompletion(cmd, "confirm", r.completeHost)
	return cmd
}

// drillOptions holds the flags of pair drill.
type drillOptions struct {
	switchover, plug, stop, dry, noWait bool
	confirmed                           string
	request                             witnessv1.StartDrillRequest
}

func (d *drillOptions) degree() witnessv1.DrillDegree {
	switch {
	case d.plug:
		return witnessv1.DrillDegree_DRILL_DEGREE_PLUG
	case d.switchover:
		return witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER
	default:
		return witnessv1.DrillDegree_DRILL_DEGREE_UNSPECIFIED
	}
}

func (r *runner) runDrill(ctx context.Context, name string, d *drillOptions) error {
	q := &witnessv1.ExplainDrillRequest{Pair: name, Degree: d.degree(), AcceptDiscard: d.request.GetAcceptDiscard()}
	unspecified := q.GetDegree() == witnessv1.DrillDegree_DRILL_DEGREE_UNSPECIFIED
	if unspecified {
		q.Degree = witnessv1.DrillDegree_DRILL_DEGREE_PLUG
	}
	plan, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainDrill, q)
	commands := view.View.Drills
	if unspecified && plan.GetPair().GetPolicy().GetStrict() {
		q.Degree = witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER
		commands = view.View.SwitchoverDrill
		plan, err = callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainDrill, q)
	}
	if err != nil {
		return err
	}
	if unspecified || d.dry {
		text := func(v view.View) string { return v.DrillPlan(plan) + commands(v, plan.GetPair().GetName()) }
		if err := r.printResponse(plan, text); err != nil {
			return err
		}
		if !plan.GetVerdict().GetOk() {
			return notReadyError{}
		}
		return nil
	}
	if err := r.printInfo("%s", r.newView().DrillPlan(plan)); err != nil {
		return err
	}
	if !plan.GetVerdict().GetOk() {
		return notReadyError{}
	}
	p := plan.GetPair()
	if err := r.confirmDrill(ctx, d, p.GetPrimary()); err != nil {
		return err
	}
	newest, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListEvents, &witnessv1.ListEventsRequest{Limit: 1})
	if err != nil {
		return err
	}
	d.request.Pair = p.GetId()
	d.request.Degree = q.GetDegree()
	d.request.By = r.globals.by
	d.request.ExpectedEpoch = p.GetEpoch()
	started, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.StartDrill, &d.request, "STALE_REVISION")
	if err != nil {
		return err
	}
	if d.noWait {
		return r.printResponse(started, func(view.View) string {
			return "drill " + started.GetDrill() + " is in progress\n" + drillHints(p.GetName())
		})
	}
	if err := r.printInfo("drill %s\n%s", started.GetDrill(), drillHints(p.GetName())); err != nil {
		return err
	}
	return r.limitWait(ctx, "the drill", "witnessctl events --follow --pair "+p.GetName(),
		func(ctx context.Context) error {
			return r.followDrill(ctx, p.GetId(), started.GetDrill(), newest.GetNewest())
		})
}

func drillHints(pair string) string {
	return "watch it: witnessctl events --follow --pair " + pair + "\nstop it:  " +
		"witnessctl pair drill " + pair + " --stop\n"
}

// confirmDrill requires the primary's name, so that the user notices a wrong pair.
func (r *runner) confirmDrill(ctx context.Context, d *drillOptions, primary string) error {
	switch {
	case d.confirmed == primary:
		return nil
	case d.confirmed != "":
		return cmdline.UsageErrorf("--confirm names %s, but the primary is %s; nothing was changed", d.confirmed, primary)
	case !r.isInteractive():
		return cmdline.UsageErrorf("a drill interrupts the service of %s: confirm that with --confirm %s", primary, primary)
	}
	_, err := r.promptForHost(ctx,
		fmt.Sprintf("Clients of %s will be disconnected twice.\nType its name to start the drill, "+
			"or press Enter to cancel: ", primary), primary)
	return err
}

// followDrill prints the pair's events until the drill ends.
func (r *runner) followDrill(ctx context.Context, pair, id string, after uint64) error {
	var last *witnessv1.Event
	err := r.followEvents(ctx, &witnessv1.WatchEventsRequest{Pair: pair, After: new(after)},
		func(e *witnessv1.Event) bool {
			last = e
			return e.GetProcedure() == id && view.EndsDrill(e)
		})
	if err == nil && !view.DrillDone(last) {
		err = &notDoneError{outcome: &witnessv1.Outcome{Reason: last.GetKind(), Detail: last.GetCause()}}
	}
	return err
}

func (r *runner) stopDrill(ctx context.Context, name string) error {
	q := &witnessv1.StopDrillRequest{Pair: name, By: r.globals.by}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.StopDrill, q, "STALE_REVISION", "CHANGE_UNDECIDED")
	if err != nil {
		return err
	}
	return r.printChangedPair(a)
}
