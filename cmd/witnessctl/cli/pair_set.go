package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const setHelp = `Change the timeouts of a pair, with a profile or individually. The witness refuses combinations that
would break its guarantees.

A warning on stderr says if the round trips and stalls that primary and mirror have measured in the last ten
minutes leave the timing too little room, and names the shortest profile that fits. The change is made anyway.
Check under peak load; pair show has the figures.

--rto and --rpo set the recovery time and recovery point objectives. They are alert thresholds only, and
neither allow nor block a failover. pair show compares them with current estimates, and the events
TARGET_AT_RISK and TARGET_MISSED report violations.

--drill-window schedules a weekly drill (see "witnessctl pair drill"). A pair that is not ready is retried
until the window closes.

--prefer names the host that should be the primary; pair show says when it is not. With --failback, the witness
switches back to it in that window, once the pair has been armed and unchanged for five minutes.

--sites names the site of the primary and then that of the mirror; pair show warns while they are elsewhere.
With auto, the default, the pair accepts its present sites and warns once it has left them.

--leave-sick makes the witness switch over from a primary whose disk is slow or hung, if the pair is armed and the
mirror is well. It does so at most once an hour, and not when the disks of many hosts turn sick together.

--mirror-lag-timeout is how long commits wait for a mirror that is behind but advances, as during a large
transaction. A value below --mirror-timeout has no effect.

--disposable-tables lists the unlogged tables whose rows a switchover, restart, drill, drain or upgrade may discard
without --accept-discard. Write DATABASE.SCHEMA.TABLE without quotes, separate tables with commas, and use * for any
text. The list replaces the previous one.

--spare-after is how long the mirror may be gone before a spare (see "witnessctl replica") replaces it.

--strict makes commits wait for a mirror however long that takes. The price: without a mirror, also after a
failover, writes stop until it returns or a spare replaces it.

--site-failover lets the witness promote a spare in another site, the site standby, if primary and mirror are
both lost. The price: acknowledged commits of up to that duration are lost, and a primary that reaches neither
the witness nor its site standby stops within that time.`

func (r *runner) pairSet() *cobra.Command {
	q := &witnessv1.SetPolicyRequest{}
	var e expectedState
	var t policyFlags
	var safeguards safeguardFlags
	var window, degree string
	cmd := &cobra.Command{
		Use: "set NAME --profile PROFILE", Short: "change a pair's timeouts, targets, drills and failover policy",
		Long: setHelp,
		Example: `  witnessctl pair set sales --rto 1m --rpo 10s
  witnessctl pair set sales --drill-window "sat 02:00-04:00" --drill-degree pull-plug
  witnessctl pair set sales --prefer db1 --failback "daily 02:00-04:00"
  witnessctl pair set sales --leave-sick
  witnessctl pair set sales --strict --spare-after 30s
  witnessctl pair set sales --site-failover 30s`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if err := r.checkZeroDurations(&t); err != nil {
			return err
		}
		q.Pair, q.By, q.Policy = args[0], r.globals.by, safeguards.addToPolicy(t.toPolicy())
		if window != "" {
			w, err := drillWindow(window, degree)
			if err != nil {
				return err
			}
			if q.GetPolicy() == nil {
				q.Policy = &witnessv1.Policy{}
			}
			q.Policy.Drills = w
		}
		if q.GetPolicy() == nil {
			return cmdline.UsageErrorf("nothing to set: give --profile, a duration, a target, --strict, or --drill-window")
		}
		q.ExpectedRevision = uint64(e.revision)
		q.ExpectedEpoch = e.epoch
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.SetPolicy, q, e.retryReasons()...)
		if err != nil {
			return err
		}
		if err := checkDisposableTablesSet(q.GetPolicy(), a.GetPair().GetPolicy()); err != nil {
			return err
		}
		err = r.printResponse(a, func(v view.View) string {
			return view.Line(a.GetPair()) + "\n" + v.Policy(a.GetPair()) + "\n"
		})
		if q.GetPolicy().GetStrict() {
			r.warnIfDrained(a.GetPair(), a.GetPair().GetMirror())
		}
		for _, text := range view.TimingWarnings(a.GetPair(), q.GetPolicy()) {
			r.printStderr("warning: %s\n", table.Clean(text))
		}
		return cmp.Or(err, r.printInfo("%s", r.newView().PolicyCost(a.GetPair(), q.GetPolicy())))
	})
	t.defineFlags(cmd)
	safeguards.defineFlags(cmd.Flags())
	cmd.Flags().StringVar(&window, "drill-window", "", "weekly drill `window` in UTC, such as \"sat 02:00-04:00\", "+
		"or off")
	cmd.Flags().StringVar(&degree, "drill-degree", drillSwitchover, "`kind` of scheduled drill: switchover or pull-plug")
	registerCompletion(cmd, "drill-degree", cobra.FixedCompletions([]string{drillSwitchover, drillPlug},
		cobra.ShellCompDirectiveNoFileComp))
	e.defineFlags(cmd.Flags())
	return cmd
}

// Names of the drill kinds on the command line.
const (
	drillSwitchover = "switchover"
	drillPlug       = "pull-plug"
)

func drillWindow(window, degree string) (*witnessv1.DrillWindow, error) {
	degrees := map[string]witnessv1.DrillDegree{
		drillSwitchover: witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER, drillPlug: witnessv1.DrillDegree_DRILL_DEGREE_PLUG,
	}
	if degrees[degree] == 0 {
		return nil, cmdline.UsageErrorf("--drill-degree %q is neither %s nor %s", degree, drillSwitchover, drillPlug)
	}
	w, err := view.ParseWindow(window, degrees[degree])
	if err != nil {
		return nil, cmdline.UsageErrorf("%v", err)
	}
	return w, nil
}
