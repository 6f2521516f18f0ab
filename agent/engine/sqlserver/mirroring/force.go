package mirroring

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// forceAttempts is how often in a row the partner may reconnect before any database is forced.
const forceAttempts = 3

// forceService makes the remaining mirrors principal against a partner that is gone or does not answer. What speaks
// against one database speaks against all: nothing is forced before everything may be.
//
// An old principal that still runs can reconnect between the start of the endpoint and the forced service, which SQL
// Server then refuses. That loses nothing: the mirror catches up, and is disconnected again. The evidence from the
// start of the call stays valid throughout, because the old primary's lease had ended by then and a mirror only gains
// log. So the promotion also ends if the partner dies while the mirror catches up.
func (e *Engine) forceService(ctx context.Context, p *promotion) error {
	l, err := e.look(ctx)
	if err != nil {
		return err
	}
	if l.all(database.principal) {
		return nil // An endpoint that an earlier call left stopped must not keep clients out; the next poll starts it.
	}
	proofs := e.memory.Read().Proofs
	for failed := 0; failed < forceAttempts; {
		if why := unproven(l, proofs); why != "" {
			return fmt.Errorf("service is not forced, because commits could be lost: %s; wait for the partner, or force "+
				"service manually", why)
		}
		left := len(l.these(database.mirror))
		if err := e.forceOnce(ctx, l, proofs); err != nil {
			return err
		}
		caughtUp := func(l look) bool { return len(l.these(catchingUp)) == 0 }
		if l, _, err = sqlserver.Until(ctx, e.look, linkPatience, caughtUp); err != nil || l.all(database.principal) {
			return err
		}
		if len(l.these(database.mirror)) < left {
			continue
		}
		if failed++; failed == 1 {
			// The partner has shown that it runs, so it is worth more time than a host that may be gone.
			p.look = l
			if err := e.handBackWithin(ctx, p, lookPatience); err != nil || p.look.all(database.principal) {
				return err
			}
			l = p.look
		}
	}
	return fmt.Errorf("service cannot be forced for %s: the instance on %s still runs, and reconnects at once; stop it, "+
		"or let this agent log in there", names(l.these(database.mirror)), p.peer.Host)
}

func catchingUp(d database) bool { return d.mirror() && d.State == sqlserver.StateSynchronizing }

// forceOnce disconnects the partner and forces every database that stays disconnected.
func (e *Engine) forceOnce(ctx context.Context, l look, proofs map[string]proof) error {
	if err := e.memory.Save(); err != nil {
		return err
	}
	prepare := e.startEndpoint
	if len(l.these(linked)) > 0 {
		prepare = e.disconnect
	}
	if err := prepare(ctx); err != nil {
		return err
	}
	for _, name := range l.these(database.mirror) {
		forced := false
		err := e.achieve(ctx, e.Client, aim{
			database: name, statement: sqlserver.ForceService(name), underway: database.recovering,
			// Also stop once it is unsafe to send the statement; the caller determines why.
			reached: func(d database) bool {
				forced = d.principal()
				return forced || !d.recovering() && (d.Connected() || lacks(d, e.lastStarted(), proofs) != "")
			},
		})
		if err != nil {
			return fmt.Errorf("force service of %s: %w", name, err)
		}
		if forced {
			e.Log.WarnContext(ctx, "service forced", "database", name)
		}
	}
	return nil
}

// lastStarted returns the instance's start time as of the last poll.
func (e *Engine) lastStarted() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.begun.started
}
