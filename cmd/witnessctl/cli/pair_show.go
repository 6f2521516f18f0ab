package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairShow() *cobra.Command {
	var stale, databases, verbose bool
	var choice view.Choice
	cmd := &cobra.Command{
		Use: "show NAME", Short: "show a pair's primary, failover readiness and lag",
		Long: `Show a pair's primary and mirror, whether it would fail over now, its replication lag, how to connect,
its replicas and warnings. --verbose shows leases, timeouts, shared settings and each host's full report.
If the pair is unhealthy, the output begins with what clients see, why, and what to do, the safest step first.

A pair with several databases (SQL Server) has a row for each with --verbose. --databases shows only these
rows, --set only those of a set in the agents' configuration, and --exclude omits some.`,
		Example: `  witnessctl pair show pool1 --databases --set User --exclude rtcshared`,
		Args:    exactArgs("NAME"), ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.GetPair,
			&witnessv1.GetPairRequest{Pair: args[0], Stale: stale, Witness: true})
		if err != nil {
			return r.diagnoseUnavailablePair(ctx, args[0], err)
		}
		p := a.GetPair()
		if databases || len(choice.Sets)+len(choice.Exclude) > 0 {
			filterDatabases(p, choice)
			return r.printResponse(a, func(v view.View) string { return v.DatabasesOnly(p) })
		}
		return r.printResponse(a, func(v view.View) string {
			v.WitnessStatus = a.GetWitness()
			return renderPair(v, p, verbose) + v.UnfinishedReclones(p, r.listRecentEvents(ctx, p)) + v.Witness(a.GetWitness())
		})
	})
	cmd.Flags().BoolVar(&databases, "databases", false, "show only the per-database rows")
	verboseFlag(cmd.Flags(), &verbose)
	choiceFlags(cmd.Flags(), &choice)
	staleFlag(cmd.Flags(), &stale)
	return cmd
}

// listRecentEvents returns the latest events of a pair that has had a procedure. It reads the node's local state, and a
// failure is only a warning, so that neither an election nor an error keeps the pair from being shown.
func (r *runner) listRecentEvents(ctx context.Context, p *witnessv1.Pair) []*witnessv1.Event {
	if p.GetLast() == nil {
		return nil
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListEvents,
		&witnessv1.ListEventsRequest{Pair: p.GetId(), Stale: true})
	if err != nil {
		r.printStderr("warning: the pair's events could not be read, so an unfinished reclone may be missing below\n")
	}
	return a.GetEvents()
}

func (r *runner) getPair(ctx context.Context, name string, stale bool) (*witnessv1.GetPairResponse, error) {
	return callAdmin(ctx, r, witnessv1.AdminServiceClient.GetPair, &witnessv1.GetPairRequest{Pair: name, Stale: stale})
}

func verboseFlag(flags *pflag.FlagSet, verbose *bool) {
	flags.BoolVar(verbose, "verbose", false, "show the named pair's leases, timeouts, settings and full host reports")
}

func renderPair(v view.View, p *witnessv1.Pair, verbose bool) string {
	if verbose {
		return v.Show(p)
	}
	return v.Summary(p)
}

// choiceFlags defines the flags that select databases.
func choiceFlags(flags *pflag.FlagSet, c *view.Choice) {
	flags.StringSliceVar(&c.Sets, "set", nil, "show only databases of this `set` in the agents' configuration")
	flags.StringSliceVar(&c.Exclude, "exclude", nil, "omit this `database`")
}

// filterDatabases removes unselected databases from the response, so that JSON output matches the table.
func filterDatabases(p *witnessv1.Pair, c view.Choice) {
	var names []string
	for _, d := range view.DatabasesOf(p, c) {
		names = append(names, d.Name)
	}
	for _, h := range p.GetHosts() {
		if e := h.GetReport().GetEngine(); e != nil {
			e.Databases = slices.DeleteFunc(e.GetDatabases(), func(d *witnessv1.DatabaseState) bool {
				return !slices.Contains(names, d.GetName())
			})
		}
	}
}
