package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairCreate() *cobra.Command {
	var hosts []string
	var primary, mode string
	noWait := true
	var t policyFlags
	cmd := &cobra.Command{
		Use: "create NAME --host HOST[=INSTANCE] --host HOST[=INSTANCE]", Short: "create a pair",
		Long: `Create a pair from two hosts. The first host, or the one named by --primary, has the data and becomes the
primary. The other becomes its mirror (synchronous standby). INSTANCE is an instance name in the agent's
configuration. It defaults to "main", or to the host's only instance that is not in a pair.

A MariaDB primary without a binlog or TLS is restarted; run witness-agent doctor there first.

You can name a host before its agent is installed. --wait waits for such a host too. If the time runs out, the
exit code is 3 and the pair is kept.

Repeating the command with the same hosts is not an error.`,
		Example: `  witnessctl pair create sales --host db1 --host db2 --profile patient
  witnessctl pair create payroll --host db1 --host db2 --wait      # until it is ready to fail over
  witnessctl pair create hr --host db1=hr --host db2=hr --primary db2`,
		Args: exactArgs("NAME"),
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if err := r.checkZeroDurations(&t); err != nil {
			return err
		}
		q := &witnessv1.CreatePairRequest{Name: args[0], Policy: t.toPolicy(), By: r.globals.by}
		if len(hosts) != 2 {
			return cmdline.UsageErrorf("a pair has two hosts: give --host twice")
		}
		for _, h := range hosts {
			m, err := parseMember(h)
			if err != nil {
				return err
			}
			q.Members = append(q.Members, m)
		}
		q.Primary = cmp.Or(primary, q.GetMembers()[0].GetHost())
		if mode != "" {
			m, ok := view.ParseMode(mode)
			if !ok {
				return cmdline.UsageErrorf("mode %q is not automatic, manual or observe", mode)
			}
			q.Mode = m
		}
		if noWait {
			return r.createPair(ctx, q, 0)
		}
		return r.createPair(ctx, q, r.waitTimeout)
	})
	cmd.Flags().StringArrayVar(&hosts, "host", nil, "one of the two hosts, as `HOST[=INSTANCE]`; give it twice")
	cmd.Flags().StringVar(&primary, "primary", "", "initial primary `host` (default: the first --host)")
	cmd.Flags().StringVar(&mode, "mode", "", "failover `mode`: automatic, manual (paused) or observe (default automatic)")
	cmdline.DefineWait(cmd.Flags(), &noWait, time.Hour, "wait until the pair is armed")
	t.defineFlags(cmd)
	registerCompletion(cmd, "mode", cobra.FixedCompletions([]string{"automatic", "manual", "observe"},
		cobra.ShellCompDirectiveNoFileComp))
	registerCompletion(cmd, "host", cobra.NoFileCompletions)
	registerCompletion(cmd, "primary", cobra.NoFileCompletions)
	return cmd
}

// createPair creates a pair and, unless wait is zero, waits that long for it to arm.
func (r *runner) createPair(ctx context.Context, q *witnessv1.CreatePairRequest, wait time.Duration) error {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.CreatePair, q)
	if err != nil {
		return err
	}
	if err := checkDisposableTablesSet(q.GetPolicy(), a.GetPair().GetPolicy()); err != nil {
		return fmt.Errorf("pair %s exists, but %w", a.GetPair().GetName(), err)
	}
	r.warnIfDrained(a.GetPair(), a.GetPair().GetPrimary())
	a.Pair = r.awaitFirstReports(ctx, a.GetPair())
	text := func(v view.View) string {
		name := a.GetPair().GetName()
		now := a.GetPair().GetPrimary()
		word := "created"
		if !a.GetCreated() {
			word = "already exists, unchanged"
			if now != q.GetPrimary() {
				word += fmt.Sprintf(": its primary is %s, not %s (witnessctl pair switchover %s changes that)", now,
					q.GetPrimary(), name)
			}
		}
		return fmt.Sprintf("%s %s; id %s\n%s", name, word, a.GetPair().GetId(), v.Arrivals(a.GetPair()))
	}
	if wait == 0 {
		return r.printResponse(a, func(v view.View) string {
			return text(v) + view.Line(a.GetPair()) + "\nwatch it: witnessctl pair watch " + a.GetPair().GetName() + "\n"
		})
	}
	if err := r.printInfo("%s", text(r.newView())); err != nil {
		return err
	}
	if unknown := unknownHosts(a.GetPair()); len(unknown) > 0 {
		// The witness cannot distinguish a host that is still booting from a misspelled name.
		r.progress.printNote(fmt.Sprintf("waiting up to %s, but the witness knows nothing of %s yet: check the spelling, "+
			"and that the agent runs", view.Duration(wait), strings.Join(unknown, " and ")))
	}
	return (&pairWaiter{run: r, armed: true}).wait(ctx, a.GetPair().GetId(), wait)
}

func unknownHosts(p *witnessv1.Pair) (names []string) {
	for _, h := range p.GetHosts() {
		if !h.GetHeard() && h.GetArrival().GetReason() == "HOST_UNKNOWN" {
			names = append(names, h.GetHost())
		}
	}
	return names
}

// arrivalTimeout is how long connected agents get to receive a change and report back.
const arrivalTimeout = 2 * time.Second

// awaitFirstReports waits for the connected agents to report whether they have the instance.
func (r *runner) awaitFirstReports(ctx context.Context, p *witnessv1.Pair) *witnessv1.Pair {
	p = r.pollPair(ctx, p, arrivalTimeout, view.Arriving)
	return p
}

// pollPair reads a pair while pending is true of it, and returns its last known state. A failed read ends the polling
// without an error, because the change itself has been accepted.
func (r *runner) pollPair(
	ctx context.Context, p *witnessv1.Pair, timeout time.Duration, pending func(*witnessv1.Pair) bool,
) *witnessv1.Pair {
	const interval = 200 * time.Millisecond
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for pending(p) {
		if clock.Sleep(bounded, interval) != nil {
			return p
		}
		now, err := r.getPair(bounded, p.GetId(), false)
		if err != nil {
			return p
		}
		p = now.GetPair()
	}
	return p
}
