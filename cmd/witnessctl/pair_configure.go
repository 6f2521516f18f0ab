package main

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) pairConfigure() *cobra.Command {
	q := &witnessv1.ConfigureRequest{}
	var e expected
	var set []string
	var noWait bool
	cmd := &cobra.Command{
		Use: "configure NAME", Short: "change settings and login rules on both hosts",
		Long: `Change settings of the databases, and login rules, on both hosts at once. Whatever a reload can apply is in
force when the command ends. Settings that need a restart are named: see "witnessctl pair restart". If one
host refuses a part, neither gets any of it. A host that is away catches up when it is back.

PostgreSQL: a setting overrides postgresql.conf, as with ALTER SYSTEM; --unset restores what was there before.
A login rule is added at the end of pg_hba.conf on both hosts, after each host's own rules. You are told if
something has no effect because of another setting or rule. Settings that run programs, load code, name files
or belong to the agent are refused: set them on each host. There are two exceptions: shared_preload_libraries,
if every library is installed on both hosts, and archive_mode, if both have an archive_command.`,
		Example: `  witnessctl pair configure sales --set work_mem=64MB --set max_connections=300
  witnessctl pair configure sales --allow 'host app app 10.0.0.0/8 scram-sha-256'
  witnessctl pair configure sales --unset work_mem`,
		Args: names("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		for _, text := range set {
			name, value, found := strings.Cut(text, "=")
			if !found {
				return usagef("%q is not SETTING=VALUE", text)
			}
			q.Set = append(q.Set, &witnessv1.Setting{Name: strings.TrimSpace(name), Value: strings.TrimSpace(value)})
		}
		if len(q.GetSet())+len(q.GetUnset())+len(q.GetAllow())+len(q.GetDisallow()) == 0 {
			return &usageError{text: "nothing is to be changed",
				do: "see witnessctl pair show " + args[0] + " for what is set, or witnessctl pair reload " + args[0]}
		}
		return r.configure(ctx, args[0], q, e, noWait)
	})
	flags := cmd.Flags()
	flags.StringArrayVar(&set, "set", nil, "`SETTING=VALUE` for both hosts (repeatable)")
	flags.StringArrayVar(&q.Unset, "unset", nil, "undo this `setting` (repeatable)")
	flags.StringArrayVar(&q.Allow, "allow", nil, "add this login `rule` on both hosts (repeatable)")
	flags.StringArrayVar(&q.Disallow, "disallow", nil, "remove this login `rule` again (repeatable)")
	noWaitFlag(flags, &noWait)
	flags.Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	return cmd
}

func (r *run) pairReload() *cobra.Command {
	cmd := &cobra.Command{
		Use: "reload NAME", Short: "make the databases on both hosts reload their configuration",
		Long: `Make the databases on both hosts reload their configuration after you have changed files there. Settings that
need a restart are named.`,
		Args: names("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		return r.configure(ctx, args[0], &witnessv1.ConfigureRequest{}, expected{}, false)
	})
	return cmd
}

// trialPoll is how often the pair is read while its hosts take on what was set.
const trialPoll = 300 * time.Millisecond

// configure asks, and waits until the witness has heard from the hosts. It ends the trial in any case.
func (r *run) configure(
	ctx context.Context, name string, q *witnessv1.ConfigureRequest, e expected, noWait bool,
) error {
	q.Pair, q.By, q.ExpectedRevision = name, r.globals.by, uint64(e.revision)
	a, err := admin(ctx, r, witnessv1.AdminServiceClient.Configure, q, e.again()...)
	if err != nil {
		return err
	}
	p := a.GetPair()
	asked := p.GetShared().GetRevision()
	stop := r.progress.during(func() string { return "the hosts take it on" })
	for p.GetShared().GetTrial() && !noWait {
		select {
		case <-ctx.Done():
			stop()
			return &client.CanceledError{}
		case <-time.After(trialPoll):
		}
		now, err := r.getPair(ctx, p.GetId(), false)
		if err != nil {
			stop()
			return err
		}
		p = now.GetPair()
	}
	stop()
	refused := p.GetShared().GetRevision() != asked
	err = r.show(&witnessv1.ConfigureResponse{Pair: p}, func(v view.View) string {
		if refused {
			return "" // The earlier settings, which both hosts have, would read like a success.
		}
		return v.Shared(p)
	})
	if err == nil && refused {
		return &takenBack{r.whyTakenBack(ctx, p)}
	}
	return err
}

// takenBack means that a host refused what was set for both, and that neither has it.
type takenBack struct{ why string }

func (t *takenBack) Error() string { return t.why }

// whyTakenBack is in the history, with the words of the host.
func (r *run) whyTakenBack(ctx context.Context, p *witnessv1.Pair) string {
	q := &witnessv1.ListEventsRequest{Pair: p.GetId(), Limit: 20}
	a, err := admin(ctx, r, witnessv1.AdminServiceClient.ListEvents, q)
	if err == nil {
		for i := len(a.GetEvents()) - 1; i >= 0; i-- {
			if event := a.GetEvents()[i]; event.GetKind() == "CONFIGURATION_TAKEN_BACK" {
				return event.GetCause()
			}
		}
	}
	return "a host refused it, or something else was set since; see witnessctl events --pair " + p.GetName()
}
