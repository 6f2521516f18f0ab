package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairConfigure() *cobra.Command {
	q := &witnessv1.ConfigureRequest{}
	var e expectedState
	var set []string
	var noWait, dryRun bool
	cmd := &cobra.Command{
		Use: "configure NAME", Short: "change settings and pg_hba.conf rules on every host",
		Long: `Change database settings and pg_hba.conf rules on every host. Changes that need only a reload are in
effect when the command returns. Settings that need a restart are listed: see "witnessctl pair restart". If
the primary or the mirror rejects any part, the whole change is rolled back; a replica that does is only
reported. An unreachable host applies the change when it returns.

PostgreSQL: a setting overrides postgresql.conf, as with ALTER SYSTEM; --unset restores the previous value. A
rule is appended to pg_hba.conf, after each host's own rules. The command warns if another setting or rule
overrides yours. Settings that run programs, load code, name files or are managed by the agent are refused:
set them on each host. There are two exceptions: shared_preload_libraries, if every library is installed and in
allowed_libraries on both hosts, and archive_mode, if both have an archive_command.

Values and rules appear in clear text in "pair show", events and logs, and stay in the events after --unset.
Put passwords and keys in each host's own configuration instead.

With --dry-run, the hosts only check the change. The exit code is 3 if the primary or the mirror would reject it,
and 5 if one of them could not check it.`,
		Example: `  witnessctl pair configure sales --set work_mem=64MB --set max_connections=300
  witnessctl pair configure sales --allow 'host app app 10.0.0.0/8 scram-sha-256'
  witnessctl pair configure sales --unset work_mem`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		for _, text := range set {
			name, value, found := strings.Cut(text, "=")
			if !found {
				return cmdline.UsageErrorf("%q is not SETTING=VALUE", text)
			}
			q.Set = append(q.Set, &witnessv1.Setting{Name: strings.TrimSpace(name), Value: trimValue(name, value)})
		}
		if len(q.GetSet())+len(q.GetUnset())+len(q.GetAllow())+len(q.GetDisallow()) == 0 {
			return &cmdline.UsageError{Text: "no change was given",
				Remedy: "see witnessctl pair show " + args[0] + " --verbose for the current settings, or " +
					"witnessctl pair reload " + args[0]}
		}
		if dryRun {
			q.Pair = args[0]
			q.ExpectedRevision = uint64(e.revision)
			return r.dryRunConfigure(ctx, toExplainRequest(q))
		}
		return r.configurePair(ctx, args[0], q, e, noWait)
	})
	flags := cmd.Flags()
	flags.StringArrayVar(&set, "set", nil, "set `SETTING=VALUE` on every host (repeatable)")
	flags.StringArrayVar(&q.Unset, "unset", nil, "reset this `setting` (repeatable)")
	flags.StringArrayVar(&q.Allow, "allow", nil, "add this pg_hba.conf `rule` on every host (repeatable)")
	flags.StringArrayVar(&q.Disallow, "disallow", nil, "remove a `rule` that --allow added (repeatable)")
	flags.BoolVar(&dryRun, "dry-run", false, "ask the hosts whether they accept the change, and change nothing")
	waitFlag(flags, &noWait)
	flags.Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	return cmd
}

func (r *runner) pairReload() *cobra.Command {
	cmd := &cobra.Command{
		Use: "reload NAME", Short: "reload the database configuration on every host",
		Long: `Reload the database configuration on every host after you have edited files there. Settings that need a
restart are listed.`,
		Args: exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		return r.configurePair(ctx, args[0], &witnessv1.ConfigureRequest{}, expectedState{}, false)
	})
	return cmd
}

// dryRunConfigure prints what each host would do with a change. As in a real change, replicas are only reported.
func (r *runner) dryRunConfigure(ctx context.Context, q *witnessv1.ExplainConfigureRequest) error {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainConfigure, q)
	if err != nil {
		return err
	}
	var lines, unchecked []string
	refused := false
	for _, h := range a.GetHosts() {
		line := table.Clean(describeHostCheck(h))
		switch {
		case h.GetAccepted():
		case len(h.GetRefused()) > 0:
			refused = refused || !h.GetReplica()
		default:
			line = "unchecked: " + line
			if !h.GetReplica() {
				unchecked = append(unchecked, h.GetHost())
			}
		}
		lines = append(lines, line+"\n")
	}
	err = r.printResponse(a, func(view.View) string { return strings.Join(lines, "") + "dry run: nothing was changed\n" })
	switch {
	case err != nil:
		return err
	case refused:
		return notReadyError{}
	case len(unchecked) > 0:
		return incompleteError("", strings.Join(unchecked, " and ")+" could not check the whole change")
	}
	return nil
}

// configurePollInterval is how often the pair is read while its hosts apply a change.
const configurePollInterval = 300 * time.Millisecond

// configurePair sends a change and waits until the hosts have applied or rejected it. The wait needs no timeout,
// because the witness always ends the trial period.
func (r *runner) configurePair(
	ctx context.Context, name string, q *witnessv1.ConfigureRequest, e expectedState, noWait bool,
) error {
	q.Pair = name
	q.By = r.globals.by
	q.ExpectedRevision = uint64(e.revision)
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.Configure, q, e.retryReasons()...)
	if err != nil {
		return err
	}
	p := a.GetPair()
	asked := p.GetShared().GetRevision()
	stop := r.progress.Start(func() string { return "the hosts are applying the change" })
	for start := clock.Now(); p.GetShared().GetTrial() && !noWait; {
		if r.waitTimeout > 0 && clock.Since(start) >= r.waitTimeout {
			stop()
			return &watchLostError{"the change", "witnessctl pair show " + p.GetName() + " --verbose", errWaitExpired}
		}
		if clock.Sleep(ctx, configurePollInterval) != nil {
			stop()
			return &client.CanceledError{}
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
	if !refused && !noWait {
		p = r.pollPair(ctx, p, replicaConfigureTimeout, isReplicaConfiguring)
	}
	err = r.printResponse(&witnessv1.ConfigureResponse{Pair: p}, func(v view.View) string {
		if refused {
			return "" // The earlier settings, which both hosts have, would read like a success.
		}
		return v.Shared(p)
	})
	if err == nil && refused {
		return &rolledBackError{r.rollbackCause(ctx, p)}
	}
	return err
}

// replicaConfigureTimeout limits the wait for replicas, which the witness's trial period does not cover.
const replicaConfigureTimeout = 5 * time.Second

// isReplicaConfiguring reports whether a running replica has yet to report on the current shared settings.
func isReplicaConfiguring(p *witnessv1.Pair) bool {
	return slices.ContainsFunc(p.GetReplicas(), func(c *witnessv1.ReplicaState) bool {
		return c.GetReplicating() && c.GetHost().GetReport().GetShared().GetRevision() != p.GetShared().GetRevision()
	})
}

// rolledBackError means that a host rejected a configuration change, and both hosts rolled it back.
type rolledBackError struct{ why string }

func (t *rolledBackError) Error() string { return t.why }

// rollbackCause looks up the host's error message in the event history.
func (r *runner) rollbackCause(ctx context.Context, p *witnessv1.Pair) string {
	q := &witnessv1.ListEventsRequest{Pair: p.GetId(), Limit: 20}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListEvents, q)
	if err == nil {
		for _, event := range slices.Backward(a.GetEvents()) {
			if event.GetKind() == "CONFIGURATION_TAKEN_BACK" {
				return event.GetCause()
			}
		}
	}
	return "a host rejected the change, or another change replaced it; see witnessctl events --pair " + p.GetName()
}

// plainWords matches keywords, numbers and names, around which spaces have no meaning.
var plainWords = regexp.MustCompile(`^[\w\s./+-]*$`)

// trimValue removes the spaces that are not part of a setting's value. Free text keeps its own.
func trimValue(name, value string) string {
	if plainWords.MatchString(value) && !strings.EqualFold(strings.TrimSpace(name), "log_line_prefix") {
		return strings.TrimSpace(value)
	}
	if strings.HasSuffix(name, " ") { // NAME = VALUE
		return strings.TrimLeft(value, " ")
	}
	return value
}
