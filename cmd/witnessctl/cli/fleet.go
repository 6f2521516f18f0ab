package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) fleetCommand() *cobra.Command {
	return groupCommand("fleet", "run and monitor rolling operations on many pairs or hosts",
		"A campaign is a rolling operation on many pairs or hosts. The witness runs it a few pairs at a time, and "+
			"starts\nno further step after the first failure. \"host drain\" and \"host undrain\" are campaigns too.",
		r.fleetRestart(), r.fleetRun(), r.fleetSwitchover(), r.fleetFailover(),
		r.fleetList(), r.fleetShow(), r.fleetWait(), r.fleetStop())
}

// campaignOptions holds the arguments and flags of a command that starts a campaign.
type campaignOptions struct {
	order       *witnessv1.CampaignOrder
	reason      string
	dry, noWait bool
	at          *timestamppb.Timestamp // nil: now
	atText      string                 // --at as typed
}

func (o *campaignOptions) defineFlags(flags *pflag.FlagSet) {
	flags.Uint32Var(&o.order.AtOnce, "at-once", 4, "maximum `number` of pairs that are without a ready mirror at once")
	acceptDiscardFlag(flags, &o.order.AcceptDiscard)
	o.defineCommonFlags(flags)
}

func (o *campaignOptions) defineCommonFlags(flags *pflag.FlagSet) {
	reasonFlag(flags, &o.reason)
	flags.BoolVar(&o.dry, "dry-run", false, "show the plan and any blocked steps, and change nothing")
	waitFlag(flags, &o.noWait)
}

func (r *runner) fleetRestart() *cobra.Command {
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART}}
	var pending bool
	cmd := &cobra.Command{
		Use: "restart PATTERN...", Short: "restart the databases of many pairs",
		Long: `Do a rolling restart of each pair whose name matches a pattern (* matches anything). As with "pair
restart", the mirror restarts first, then the pair switches over, then the former primary restarts.
Replicas restart before all that, one at a time. A replica that does not restart only causes a warning.`,
		Example: `  witnessctl fleet restart '*' --pending --reason "shared_buffers"
  witnessctl fleet restart 'test-*' --dry-run`,
		Args: atLeastOneArg("PATTERN"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		return r.restartPairs(ctx, o, args, pending)
	})
	o.defineFlags(cmd.Flags())
	o.defineAtFlag(cmd, "dry-run")
	cmd.Flags().BoolVar(&pending, "pending", false, "restart only pairs whose settings or updated binaries need a restart")
	return cmd
}

// restartPairs lets the witness select the pairs. If the witness refuses because of the patterns, it is a usage error.
func (r *runner) restartPairs(ctx context.Context, o *campaignOptions, patterns []string, pending bool) error {
	o.order.Selector = &witnessv1.PairSelector{Patterns: patterns, RestartPending: pending}
	_, err := r.runCampaign(ctx, o)
	refusal, ok := errors.AsType[*client.RefusalError](err)
	if !ok || refusal.Reason != "BAD_REQUEST" || refusal.OutcomeUnknown {
		return err
	}
	a, listErr := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
	if listErr != nil {
		return listErr
	}
	return cmp.Or(checkPatterns(a.GetPairs(), patterns, pending), err)
}

func (r *runner) fleetRun() *cobra.Command {
	o := &campaignOptions{order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RUN}}
	cmd := &cobra.Command{
		Use: "run PROGRAM HOST|PLACE...", Short: "run a configured script on hosts, one at a time",
		Long: `Run a script, such as a minor upgrade, on one host at a time while that host has no primary. Hosts with
only replicas go first, then those with mirrors. The witness waits until all pairs of a host can fail over
again and its replicas replicate, and then moves the primaries off the next host. PROGRAM must be listed
under "programs" in each agent's configuration: no command line is sent to a host.

If the script fails on one host, it does not run on the rest.`,
		Example: `  witnessctl fleet run minor-upgrade db1 db2 --reason "PostgreSQL 17.6"
  witnessctl fleet run minor-upgrade site=north --dry-run`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return fmt.Errorf("%s needs PROGRAM and HOST or PLACE", cmd.CommandPath())
			}
			return nil
		},
		ValidArgsFunction: r.completeWhere,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		o.order.Program, o.order.Where = args[0], placeSelectors(args[1:])
		_, err := r.runCampaign(ctx, o)
		return err
	})
	o.defineFlags(cmd.Flags())
	return cmd
}

// checkPatterns returns a usage error if the patterns select no pair. With pending, only those that need a restart
// count.
func checkPatterns(pairs []*witnessv1.Pair, patterns []string, pending bool) error {
	selected := false
	for _, p := range pairs {
		for _, pattern := range patterns {
			fits, err := path.Match(pattern, p.GetName())
			if err != nil {
				return cmdline.UsageErrorf("%q is not a valid pattern", pattern)
			}
			if fits && (!pending || waitsForRestart(p)) {
				selected = true
			}
		}
	}
	if !selected {
		return cmdline.UsageErrorf("no pair matches; see witnessctl pair list")
	}
	return nil
}

// waitsForRestart selects as the witness does, and so leaves out SQL Server, which needs a manual restart.
func waitsForRestart(p *witnessv1.Pair) bool {
	if slices.ContainsFunc(p.GetMembers(), func(m *witnessv1.Member) bool {
		return strings.HasPrefix(m.GetEngine(), "sqlserver")
	}) {
		return false
	}
	isPending := func(w *witnessv1.Warning) bool { return w.GetCode() == "restart_pending" }
	return slices.ContainsFunc(view.AllHosts(p), func(h *witnessv1.HostState) bool {
		return len(h.GetReport().GetShared().GetRestartPending()) > 0 ||
			slices.ContainsFunc(h.GetReport().GetEngine().GetWarnings(), isPending)
	})
}

func (r *runner) fleetList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "list campaigns",
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListCampaigns, &witnessv1.ListCampaignsRequest{})
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.Campaigns(a) })
	})
	return cmd
}

func (r *runner) fleetShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show CAMPAIGN", Short: "show a campaign and its steps",
		Args: exactArgs("CAMPAIGN"), ValidArgsFunction: r.completeCampaign,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListCampaigns,
			&witnessv1.ListCampaignsRequest{Campaign: args[0]})
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.Campaign(a.GetCampaigns()[0]) })
	})
	return cmd
}

func (r *runner) fleetWait() *cobra.Command {
	cmd := &cobra.Command{
		Use: "wait CAMPAIGN", Short: "wait for a campaign to finish",
		Long: `Print the steps of a campaign until it finishes. After a drain, check whether a reboot is safe now, as
"host drain" does.`,
		Args: exactArgs("CAMPAIGN"), ValidArgsFunction: r.completeCampaign,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		c, err := r.followCampaign(ctx, args[0], false)
		if c.GetKind() != witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN || c.GetOutcome() == nil {
			return err
		}
		// The campaign's hosts omit the witness nodes and cluster nodes in a drained place.
		return r.checkReboot(ctx, c, []string{"campaign=" + c.GetId()}, err)
	})
	cmdline.DefineWait(cmd.Flags(), nil, 0, waitUsage)
	return cmd
}

func (r *runner) fleetStop() *cobra.Command {
	cmd := &cobra.Command{
		Use: "stop CAMPAIGN", Short: "stop a campaign",
		Long: `Stop a campaign. Steps in progress finish, and no new ones start. Nothing is rolled back: a host stays
drained until "host undrain".`,
		Args: exactArgs("CAMPAIGN"), ValidArgsFunction: r.completeCampaign,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.StopCampaign,
			&witnessv1.StopCampaignRequest{Campaign: args[0], By: r.globals.by})
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string { return v.Campaign(a.GetCampaign()) })
	})
	return cmd
}

func (r *runner) completeCampaign(
	cmd *cobra.Command, args []string, _ string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	if _, err := r.loadSettings(); err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	r.settings.Timeout = min(r.settings.Timeout, completionTimeout)
	a, err := callAdmin(cmd.Context(), r, witnessv1.AdminServiceClient.ListCampaigns, &witnessv1.ListCampaignsRequest{})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var found []cobra.Completion
	for _, c := range slices.Backward(a.GetCampaigns()) {
		found = append(found, cobra.CompletionWithDesc(c.GetId(), c.GetTitle()))
	}
	return found, cobra.ShellCompDirectiveNoFileComp
}

// atLeastOneArg requires one or more arguments; want names them in the error.
func atLeastOneArg(want string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return fmt.Errorf("%s needs %s", cmd.CommandPath(), want)
		}
		return nil
	}
}
