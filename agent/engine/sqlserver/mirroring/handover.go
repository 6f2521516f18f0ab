package mirroring

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/internal/emergency"
)

// HandOver fails over each database in order, without data loss: SQL Server disconnects the clients, sends the
// rest of the transaction log, and makes the database a mirror. The instance keeps running as the new primary's
// mirror. A retry continues an interrupted call.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	h := &handover{peer: peer}
	err := e.Perform(ctx, "hand over to "+peer.Host, func(ctx context.Context) error {
		e.notePeer(peer)
		return e.handoverPlan.Run(ctx, h)
	})
	return h.result, err
}

// handover is what the steps of a handover share.
type handover struct {
	peer   engine.Peer
	look   look
	result engine.Handover
}

func (e *Engine) newHandoverPlan() *emergency.Plan[*handover] {
	allMovable := func(_ context.Context, h *handover) error { return movable(h.look) }
	return emergency.NewPlan(emergency.HandOver,
		emergency.Required("connect",
			func(ctx context.Context, _ *handover) error { return e.CheckLogin(ctx, sqlserver.RightMirroring) }, e.awaitSettled),
		emergency.Required("databases", allMovable, allMovable),
		emergency.Required("exchange_roles",
			func(ctx context.Context, _ *handover) error { return e.Client.CheckEndpoint(ctx) }, e.exchangeRoles),
	)
}

// awaitSettled waits for databases that an interrupted call has just failed over to reconnect.
func (e *Engine) awaitSettled(ctx context.Context, h *handover) (err error) {
	settled := func(l look) bool { return movable(l) == nil || !returning(l) }
	if h.look, _, err = sqlserver.Until(ctx, e.look, linkPatience, settled); err != nil {
		return err
	}
	return e.same(h.look, h.peer)
}

func (e *Engine) exchangeRoles(ctx context.Context, h *handover) error {
	if err := e.move(ctx, h.look); err != nil {
		return err
	}
	// The sessions now reconnect in their new roles. Safety does not depend on that, because a manual failover has
	// already sent the whole transaction log.
	l, _, err := sqlserver.Until(ctx, e.look, linkPatience, func(l look) bool { return l.all(joined) })
	if err != nil {
		return fmt.Errorf("verify the handover: %w", err)
	}
	if !l.all(database.mirror) {
		return errSplit(l, errors.New("the roles have changed again"))
	}
	e.mu.Lock()
	e.handed, e.held = l.run, ""
	e.mu.Unlock()
	h.result = engine.Handover{
		Final: engine.Position{Timeline: l.exchanges(), Offset: l.ends().Number()}, MirrorHasEverything: true,
	}
	return nil
}

// isReconnecting reports whether some databases are recovering, or are disconnected mirrors of a split unit.
func returning(l look) bool {
	return len(l.these(database.recovering)) > 0 ||
		l.split() && len(l.these(func(d database) bool { return d.mirror() && !d.Connected() })) > 0
}

// checkMovable rejects a handover that would fail halfway.
func movable(l look) error {
	if len(l.unit) == 0 {
		return errors.New("no database of this instance is mirrored")
	}
	for _, d := range l.unit {
		switch {
		case !d.mirrored:
			return fmt.Errorf("%s is not mirrored: set up mirroring, or take it out of the agent's configuration; nothing "+
				"was changed", d.Database)
		case d.inaccessible():
			return fmt.Errorf("%s is %s: read SQL Server's error log; nothing was changed", d.Database, d.DatabaseState)
		case d.delayed():
			return errDelayed(d)
		case d.mirror() && d.Connected():
		case !d.principal():
			return fmt.Errorf("%s is %s %s here: only a principal is handed over; nothing was changed",
				d.Database, d.Role, d.State)
		case d.Safety != sqlserver.SafetyIsFull:
			return fmt.Errorf("%s has SAFETY %s: the mirror may lack commits; set it to FULL and wait until it is "+
				"SYNCHRONIZED; nothing was changed", d.Database, d.Safety)
		case d.State != sqlserver.StateSynchronized && d.State != sqlserver.StatePendingFailover:
			return fmt.Errorf("%s is %s: wait until it is SYNCHRONIZED; nothing was changed", d.Database, d.State)
		}
	}
	return nil
}

// failOverPrincipals fails over the databases that are principal here.
func (e *Engine) move(ctx context.Context, l look) error {
	for _, d := range l.unit {
		if !d.principal() {
			continue
		}
		if err := e.achieve(ctx, e.Client, exchange(d.Database)); err != nil {
			after, looked := e.look(ctx)
			if looked != nil {
				return fmt.Errorf("exchange the roles of %s: %w (the state of the other databases is unknown: %w)",
					d.Database, err, looked)
			}
			return errSplit(after, fmt.Errorf("exchange the roles of %s: %w", d.Database, err))
		}
		e.Log.InfoContext(ctx, "roles exchanged", "database", d.Database)
	}
	return nil
}

// errSplit reports where each database is after a failed handover.
func errSplit(l look, cause error) error {
	moved, left := l.these(database.mirror), l.these(func(d database) bool { return !d.mirror() })
	if len(moved) == 0 {
		return fmt.Errorf("%w; nothing has moved", cause)
	}
	return fmt.Errorf("%w; the pair is split: %s moved to the partner, %s not; the partner's agent hands back what has "+
		"moved, or brings the rest over", cause, names(moved), names(left))
}
