// Package failback switches pairs back to their preferred primaries, in their windows. A failback is an ordinary
// switchover with all of its checks, and the witness is merely its requester.
package failback

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	checkInterval = 20 * time.Second
	// stableInterval is how long the pair must have been armed without a change. A host that keeps failing must not
	// get the primary back.
	stableInterval = 5 * time.Minute
	// maxStarts limits the failbacks that start in one check.
	maxStarts = 4
)

// Scheduler starts failbacks while this node leads. All fields are required.
type Scheduler struct {
	Ledger     *ledger.Ledger
	Term       func() *arbiter.Term                // returns nil unless this node leads
	CheckNodes func(context.Context) *pair.Refusal // returns nil if all nodes are healthy
	Wall       func() int64                        // Unix milliseconds
	Log        *slog.Logger
}

// Run starts failbacks until ctx ends. A pair that refuses is retried until its window closes.
func (s Scheduler) Run(ctx context.Context) {
	var refused map[pair.ID]bool // in the last check; only the first refusal is logged
	for clock.Sleep(ctx, checkInterval) == nil {
		refused = s.startDue(ctx, refused)
	}
}

func (s Scheduler) startDue(ctx context.Context, logged map[pair.ID]bool) (refused map[pair.ID]bool) {
	var due []pair.Record
	now := time.UnixMilli(s.Wall())
	for r := range s.Ledger.All() {
		if isDue(r, now) {
			due = append(due, r)
		}
	}
	if len(due) == 0 {
		return nil
	}
	obstacle, started := s.checkWitness(ctx), 0
	refused = map[pair.ID]bool{}
	for _, r := range due {
		err := obstacle
		if err == nil && started < maxStarts {
			err = s.startFailback(ctx, r)
		}
		if refused[r.ID] = err != nil; err == nil {
			started++
		} else if !logged[r.ID] && ctx.Err() == nil {
			s.Log.WarnContext(ctx, "failback cannot start yet", "pair", r.Name, "error", err)
		}
	}
	return refused
}

func (s Scheduler) startFailback(ctx context.Context, r pair.Record) error {
	term := s.Term()
	if term == nil {
		return arbiter.ErrNotLeading
	}
	found, err := term.Look(ctx, string(r.ID))
	if err != nil {
		return err
	}
	if bad := pair.CheckNoWarnings(found[0].Record, found[0].Watch, found[0].Now); bad != nil {
		return bad
	}
	_, err = term.Ask(ctx, arbiter.AdminRequest{Pair: string(r.ID), Revision: r.Revision,
		Wish: pair.SwitchoverRequest{Target: r.Mirror, Reason: "failback to the preferred primary"}})
	return err
}

// checkWitness returns why no failback should start now. A running campaign may be moving primaries the other way.
func (s Scheduler) checkWitness(ctx context.Context) error {
	running := func(c campaign.Campaign) bool { return c.UnderWay() && !c.IsEarly(s.Wall()) }
	if slices.ContainsFunc(s.Ledger.Campaigns(), running) {
		return errors.New("a campaign is running; see witnessctl fleet list")
	}
	if bad := s.CheckNodes(ctx); bad != nil {
		return bad
	}
	return nil
}

// isDue reports whether the record calls for a failback now. A window in which a procedure or a failover has ended
// is over for the pair: a failback neither repeats after a failure nor undoes an operator's switchover at once.
func isDue(r pair.Record, now time.Time) bool {
	if r.Policy.Preference.Host != r.Mirror || !r.Armed() || r.Procedure != nil || r.Drill != nil {
		return false
	}
	w, _ := parseWindow(r.Policy.Preference.Window)
	since, open := w.findOpening(now)
	return open && now.Sub(time.UnixMilli(r.Changed)) >= stableInterval &&
		(r.Last == nil || r.Last.Ended < since.UnixMilli())
}
