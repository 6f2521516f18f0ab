// Package drills checks whether a failover drill may start, and starts drills in the pairs' weekly windows. Package
// pair decides the steps of a running drill.
package drills

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/internal/apierr"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// checkInterval is how often the scheduler checks for open windows.
const checkInterval = 20 * time.Second

// Term is the part of *arbiter.Term that the scheduler uses.
type Term interface {
	Look(ctx context.Context, nameOrID string) ([]arbiter.PairSnapshot, error)
	Ask(ctx context.Context, request arbiter.AdminRequest) (arbiter.Reply, error)
}

// Scheduler starts one drill per pair and weekly window. All fields are required.
type Scheduler struct {
	Ledger     *ledger.Ledger
	Term       func() Term                         // returns nil unless this node leads
	CheckNodes func(context.Context) *pair.Refusal // returns nil if all nodes are healthy
	Wall       func() int64                        // Unix milliseconds
	Log        *slog.Logger
}

// Run schedules drills until ctx ends. A pair that is not ready is retried until its window closes, and each new reason
// is logged.
func (s Scheduler) Run(ctx context.Context) {
	var logged map[pair.ID]pair.Reason
	for clock.Sleep(ctx, checkInterval) == nil {
		reasons := map[pair.ID]pair.Reason{}
		for _, r := range s.duePairs() {
			bad := s.startDrill(ctx, r)
			if bad == nil || ctx.Err() != nil {
				continue
			}
			if reasons[r.ID] = bad.Reason; logged[r.ID] != bad.Reason {
				s.Log.WarnContext(ctx, "scheduled drill cannot start yet",
					"pair", r.Name, "reason", bad.Reason, "why", bad.Detail)
			}
		}
		logged = reasons
	}
}

// duePairs returns the pairs that have had no drill in their open window. The least recently drilled come first,
// because a window may be too short for all.
func (s Scheduler) duePairs() []pair.Record {
	now := s.Wall()
	lastDrill := func(r pair.Record) int64 {
		if r.Drilled > now { // recorded by a clock that was ahead
			return 0
		}
		return r.Drilled
	}
	var due []pair.Record
	for r := range s.Ledger.All() {
		if opened, open := r.Policy.Drills.Opened(now); open && lastDrill(r) < opened && r.Activities() == nil {
			due = append(due, r)
		}
	}
	slices.SortStableFunc(due, func(a, b pair.Record) int { return cmp.Compare(lastDrill(a), lastDrill(b)) })
	return due
}

// startDrill returns nil if the drill has started or ctx has ended.
func (s Scheduler) startDrill(ctx context.Context, r pair.Record) *pair.Refusal {
	term := s.Term()
	if term == nil {
		return apierr.ToRefusal(arbiter.ErrNotLeading, r.Name)
	}
	found, err := term.Look(ctx, string(r.ID))
	if err != nil {
		return apierr.ToRefusal(err, r.Name)
	}
	allPairs := func(pair.ID) bool { return true }
	if bad := Verdict(s.Ledger, found[0], s.CheckNodes(ctx), allPairs).Refusal(); bad != nil {
		return bad
	}
	_, err = term.Ask(ctx, arbiter.AdminRequest{
		Pair: string(r.ID), Revision: found[0].Record.Revision,
		Wish: pair.DrillRequest{Degree: r.Policy.Drills.Degree, Reason: "weekly window"},
	})
	if err != nil {
		return apierr.ToRefusal(err, r.Name)
	}
	return nil
}
