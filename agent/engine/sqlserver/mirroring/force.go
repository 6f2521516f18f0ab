package mirroring

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// forceAttempts is how many times in a row the partner may reconnect before any database is forced.
const forceAttempts = 3

// forceService makes the remaining mirrors principal when the partner is down or unresponsive. No database is
// forced unless it is safe to force all of them.
//
// An old principal that still runs can reconnect between the start of the endpoint and the forced service, which
// SQL Server then refuses. That loses nothing: the mirror catches up, and is disconnected again. The evidence
// from the start of the call stays valid throughout, because the old primary's lease had expired by then and a
// mirror only gains transaction log. So the promotion also completes if the partner dies while the mirror catches
// up.
func (e *Engine) forceService(ctx context.Context, p *promotion) error {
	l, err := e.poll(ctx)
	if err != nil {
		return err
	}
	if l.all(database.isPrincipal) {
		return nil // An endpoint that an earlier call left stopped must not keep clients out; the next poll starts it.
	}
	proofs := e.memory.Read().Proofs
	for failed := 0; failed < forceAttempts; {
		if why := unitLossRisk(l, proofs); why != "" {
			return fmt.Errorf("service is not forced, because commits could be lost: %s; wait for the partner, or force "+
				"service manually", why)
		}
		left := len(l.namesWhere(database.isMirror))
		if err := e.forceOnce(ctx, l, proofs); err != nil {
			return err
		}
		caughtUp := func(l snapshot) bool { return len(l.namesWhere(catchingUp)) == 0 }
		if l, _, err = sqlserver.Until(ctx, e.poll, linkTimeout, caughtUp); err != nil || l.all(database.isPrincipal) {
			return err
		}
		if len(l.namesWhere(database.isMirror)) < left {
			continue
		}
		failed++
		if failed == 1 {
			// The partner is known to be running, so it gets a longer timeout than a host that may be down.
			p.snapshot = l
			if err := e.handBackWithin(ctx, p, pollTimeout); err != nil || p.snapshot.all(database.isPrincipal) {
				return err
			}
			l = p.snapshot
		}
	}
	return fmt.Errorf("service cannot be forced for %s: the instance on %s still runs, and reconnects at once; stop it, "+
		"or let this agent log in there", joinNames(l.namesWhere(database.isMirror)), p.peer.Host)
}

func catchingUp(d database) bool { return d.isMirror() && d.State == sqlserver.StateSynchronizing }

// forceOnce disconnects the partner and forces every database that stays disconnected.
func (e *Engine) forceOnce(ctx context.Context, l snapshot, proofs map[string]proof) error {
	if err := e.memory.Save(); err != nil {
		return err
	}
	prepare := e.startEndpoint
	if len(l.namesWhere(isConnectedMirror)) > 0 {
		prepare = e.disconnectPartner
	}
	if err := prepare(ctx); err != nil {
		return err
	}
	for _, name := range l.namesWhere(database.isMirror) {
		forced := false
		err := e.applyChange(ctx, e.Client, change{
			database: name, statement: sqlserver.ForceService(name), underway: database.isRecovering,
			// Also stop once it is unsafe to send the statement; the caller determines why.
			reached: func(d database) bool {
				forced = d.isPrincipal()
				return forced || (!d.isRecovering() && (d.Connected() || databaseLossRisk(d, e.lastStarted(), proofs) != ""))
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
