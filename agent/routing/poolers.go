package routing

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// resumePoolers resumes PgBouncer as soon as either host accepts writes. Both agents do so, because either may be
// unable to reach PgBouncer. A manual PAUSE is left in place.
func (r *Router) resumePoolers(ctx context.Context, s *lease.State, st lease.Status) {
	if file := s.File; pairFile(s) != nil && file.Epoch != r.begun {
		// A primary that serves from the start of an epoch has only got another mirror.
		r.begun = file.Epoch
		if file.Epoch > 1 && file.Primary == s.Self && !st.Serving {
			r.pools.Suspect(ctx)
		}
	}
	if r.pools.Hold() && r.hasServingPrimary(s, st) {
		r.pools.Resume()
	}
}

// abandonedPauseDelay is added to the lease before a lost partner's PAUSE is undone. It leaves time for a failover or
// for the restart of that agent, after which clients would find a primary.
const abandonedPauseDelay = 5 * time.Second

// resumeAbandonedPoolers undoes the PAUSE of a partner whose agent has died. Nothing else would if no failover follows,
// as in a paused pair.
func (r *Router) resumeAbandonedPoolers(ctx context.Context, s *lease.State, now lease.Instant) {
	file := &s.File
	if r.peer.pausesPoolers && file.Primary != s.Self && now.Sub(r.peer.at) > file.Timing.Lease+abandonedPauseDelay {
		r.peer.pausesPoolers = false
		r.pools.Suspect(ctx)
		r.pools.Resume()
	}
}

// announcePause updates what the partner is told about the poolers, and reports whether that has changed. The
// announcement begins with the handover, so that it precedes the PAUSE.
func (r *Router) announcePause(st lease.Status) bool {
	before := r.pausesPoolers
	r.pausesPoolers = len(r.o.Config.PgBouncer.Consoles) > 0 && (st.HandingOver || r.pools.MayBePaused())
	return r.pausesPoolers != before
}

// hasServingPrimary reports whether resumed PgBouncer clients would find a primary.
func (r *Router) hasServingPrimary(s *lease.State, st lease.Status) bool {
	return (r.acceptsClients(st) && !r.hasReachedStage(st, holding)) ||
		(r.peer.acceptsClients(pairFile(s)) && r.peer.epoch == s.File.Epoch)
}
