package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// eventsIdleTimeout is how long the event stream may be idle before another node is tried. A healthy node sends a
// message every second.
const eventsIdleTimeout = 5 * time.Second

func (r *runner) eventsCommand() *cobra.Command {
	q := &witnessv1.ListEventsRequest{}
	var after uint64
	var follow bool
	cmd := &cobra.Command{
		Use: "events", Short: "show the event history, oldest first",
		Long: `Show the most recent events, oldest first. With --follow, keep printing new events until interrupted. No
event is repeated or skipped when the command reconnects to another node.

The witness keeps the last 10,000 events. It also keeps a long-term audit log of failovers, drills, their
downtime and data loss, and changes by users: the last 100 entries of each pair, and the last 5,000 changes to
the witness itself. --lasting shows this log.

Each change is shown once. With -o json each event is one line, and a change also has its audit record
(CHANGE).`,
		Example: `  witnessctl events --pair sales --follow
  witnessctl events --lasting --limit 1000 -o json`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		if cmd.Flags().Changed("after") {
			q.After = new(after)
		}
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListEvents, q)
		if err != nil {
			return err
		}
		if q.After != nil && !q.GetLasting() && after+1 < a.GetOldest() {
			r.progress.printNote("the history no longer holds the first of these events")
		}
		if r.settings.Output == outputTable {
			if err := r.write(r.newView().Events(a)); err != nil {
				return err
			}
		}
		last := a.GetNewest()
		if q.After != nil {
			last = after
		}
		for _, e := range a.GetEvents() {
			last = max(last, e.GetSequence())
			if q.After != nil {
				last = e.GetSequence()
			}
		}
		if err := r.printEvents(a.GetEvents()...); err != nil {
			return err
		}
		if !follow {
			return nil
		}
		return r.followEvents(ctx, &witnessv1.WatchEventsRequest{Pair: q.GetPair(), After: new(last)},
			func(*witnessv1.Event) bool { return false })
	})
	cmd.Flags().StringVar(&q.Pair, "pair", "", "show only events of the pair with this `name` (or id, if it was removed)")
	cmd.Flags().StringVar(&q.Pair, "cluster", "", "show only events of the cluster with this `name` or id")
	cmd.MarkFlagsMutuallyExclusive("pair", "cluster")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	cmd.Flags().Uint32Var(&q.Limit, "limit", 50, "maximum `number` of events")
	cmd.Flags().BoolVar(&q.Lasting, "lasting", false,
		"show only the long-term audit log: changes of primary, and changes by users")
	cmd.Flags().Uint64Var(&after, "after", 0, "start after this sequence `number` instead of showing the newest events")
	staleFlag(cmd.Flags(), &q.Stale)
	registerCompletion(cmd, "pair", r.completePair)
	registerCompletion(cmd, "cluster", r.completeCluster)
	cmd.AddCommand(r.eventsVerify())
	return cmd
}

// printEvents prints the next events. Table output merges each change with its audit record.
func (r *runner) printEvents(events ...*witnessv1.Event) error {
	if r.settings.Output == outputTable {
		events = r.changes.Merge(events...)
	}
	for _, e := range events {
		if err := r.printStreamItem(e, func(v view.View) string { return v.Event(e) + "\n" }); err != nil {
			return err
		}
	}
	return nil
}

// followEvents prints each new event once, until isLast returns true.
func (r *runner) followEvents(
	ctx context.Context, q *witnessv1.WatchEventsRequest, isLast func(*witnessv1.Event) bool,
) error {
	nodes, err := r.apiClient()
	if err != nil {
		return err
	}
	return client.Watch(ctx, nodes, client.WatchOptions{IdleTimeout: eventsIdleTimeout},
		client.Stream[witnessv1.WatchEventsResponse]{
			Open: adminStream(witnessv1.AdminServiceClient.WatchEvents, q),
			Handle: func(m *witnessv1.WatchEventsResponse) (bool, error) {
				if m.GetMissed() {
					r.progress.printNote("events are missing here: the history no longer holds them")
				}
				for _, e := range m.GetEvents() {
					if e.GetSequence() <= q.GetAfter() {
						continue
					}
					q.After = new(e.GetSequence())
					if err := r.printEvents(e); err != nil {
						return false, err
					}
					if isLast(e) {
						return true, nil
					}
					r.repeatInsecureWarning()
				}
				q.After = new(max(q.GetAfter(), m.GetThrough()))
				return false, nil
			},
		})
}
