package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// eventsQuiet is how long the history may be silent while it is followed before another node is asked; a
// node that has nothing to tell says so every second.
const eventsQuiet = 5 * time.Second

func (r *run) events() *cobra.Command {
	q := &witnessv1.ListEventsRequest{}
	var after uint64
	var follow bool
	cmd := &cobra.Command{
		Use: "events", Short: "show what happened, oldest first",
		Long: `Show the newest part of the history, oldest first. With --follow, go on with what happens from now on, until
interrupted; no event is shown twice or left out when another node must be asked.

The witness keeps the last 10,000 events. Failovers, drills, their cost and what people changed are kept for years:
the last 100 of each pair, and the last 5,000 changes to the witness itself. --lasting shows these.

A change is one line. With -o json each event is a line of its own, and a change also has its audit record (CHANGE).`,
		Example: `  witnessctl events --pair sales --follow
  witnessctl events --lasting --limit 1000 -o json`,
		Args: names(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.does(func(ctx context.Context, _ []string) error {
		if cmd.Flags().Changed("after") {
			q.After = new(after)
		}
		a, err := admin(ctx, r, witnessv1.AdminServiceClient.ListEvents, q)
		if err != nil {
			return err
		}
		if q.After != nil && !q.GetLasting() && after+1 < a.GetOldest() {
			r.progress.say("the history no longer holds the first of these events")
		}
		if r.settings.Output == outputTable {
			if err := r.write(r.view().Events(a)); err != nil {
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
		return r.follow(ctx, &witnessv1.WatchEventsRequest{Pair: q.GetPair(), After: new(last)},
			func(*witnessv1.Event) bool { return false })
	})
	cmd.Flags().StringVar(&q.Pair, "pair", "", "only events of this pair, by `name`, or of a removed one by id")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep showing what happens")
	cmd.Flags().Uint32Var(&q.Limit, "limit", 50, "show at most this `many`")
	cmd.Flags().BoolVar(&q.Lasting, "lasting", false,
		"only what is kept for years: who served and why, and what people changed")
	cmd.Flags().Uint64Var(&after, "after", 0, "the first events after this `number`, instead of the newest")
	staleFlag(cmd.Flags(), &q.Stale)
	complete(cmd, "pair", r.completePair)
	cmd.AddCommand(r.eventsVerify())
	return cmd
}

// printEvents prints the next events of a history: all of them for programs, each change once for people.
func (r *run) printEvents(events ...*witnessv1.Event) error {
	if r.settings.Output == outputTable {
		events = r.changes.Merge(events...)
	}
	for _, e := range events {
		if err := r.line(e, func(v view.View) string { return v.Event(e) + "\n" }); err != nil {
			return err
		}
	}
	return nil
}

// follow prints events as they happen, each once, up to the one that ends it.
func (r *run) follow(
	ctx context.Context, q *witnessv1.WatchEventsRequest, ends func(*witnessv1.Event) bool,
) error {
	nodes, err := r.witness()
	if err != nil {
		return err
	}
	return client.Watch(ctx, nodes, client.WatchOptions{IdleTimeout: eventsQuiet},
		client.Stream[witnessv1.WatchEventsResponse]{
			Open: adminStream(witnessv1.AdminServiceClient.WatchEvents, q),
			Handle: func(m *witnessv1.WatchEventsResponse) (bool, error) {
				if m.GetMissed() {
					r.progress.say("events are missing here: the history no longer holds them")
				}
				for _, e := range m.GetEvents() {
					if e.GetSequence() <= q.GetAfter() {
						continue
					}
					q.After = new(e.GetSequence())
					if err := r.printEvents(e); err != nil {
						return false, err
					}
					if ends(e) {
						return true, nil
					}
					r.remind()
				}
				q.After = new(max(q.GetAfter(), m.GetThrough()))
				return false, nil
			},
		})
}
