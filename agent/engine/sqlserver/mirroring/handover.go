package mirroring

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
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

// handover is the state shared by the steps of a handover.
type handover struct {
	peer     engine.Peer
	snapshot snapshot
	result   engine.Handover
}

func (e *Engine) newHandoverPlan() *supervisor.Plan[*handover] {
	allMovable := func(_ context.Context, h *handover) error { return checkMovable(h.snapshot) }
	return supervisor.NewPlan(supervisor.HandOver,
		supervisor.Required("connect",
			func(ctx context.Context, _ *handover) error { return e.CheckLogin(ctx, sqlserver.RightMirroring) }, e.awaitSettled),
		supervisor.Required("databases", allMovable, allMovable),
		supervisor.Required("exchange_roles",
			func(ctx context.Context, _ *handover) error { return e.Client.CheckEndpoint(ctx) }, e.exchangeRoles),
	)
}

// awaitSettled waits for databases that an interrupted call has just failed over to reconnect.
func (e *Engine) awaitSettled(ctx context.Context, h *handover) (err error) {
	settled := func(l snapshot) bool { return checkMovable(l) == nil || !isReconnecting(l) }
	h.snapshot, _, err = sqlserver.Until(ctx, e.poll, linkTimeout, settled)
	if err != nil {
		return err
	}
	return e.checkSystemID(h.snapshot, h.peer)
}

func (e *Engine) exchangeRoles(ctx context.Context, h *handover) error {
	if err := e.failOverPrincipals(ctx, h.snapshot); err != nil {
		return err
	}
	// The sessions now reconnect in their new roles. Safety does not depend on that, because a manual failover has
	// already sent the whole transaction log.
	l, _, err := sqlserver.Until(ctx, e.poll, linkTimeout, func(l snapshot) bool { return l.all(isConnectedMirror) })
	if err != nil {
		return fmt.Errorf("verify the handover: %w", err)
	}
	if !l.all(database.isMirror) {
		return errSplit(l, errors.New("the roles have changed again"))
	}
	e.mu.Lock()
	e.handed = l.run
	e.held = ""
	e.mu.Unlock()
	h.result = engine.Handover{
		Final: engine.Position{Timeline: l.timeline(), Offset: l.endLSNs().Number()}, MirrorHasEverything: true,
	}
	return nil
}

// isReconnecting reports whether some databases are recovering, or are disconnected mirrors of a split unit.
func isReconnecting(l snapshot) bool {
	return len(l.namesWhere(database.isRecovering)) > 0 ||
		(l.isSplit() && len(l.namesWhere(func(d database) bool { return d.isMirror() && !d.Connected() })) > 0)
}

// checkMovable rejects a handover that would fail halfway.
func checkMovable(l snapshot) error {
	if len(l.unit) == 0 {
		return errors.New("no database of this instance is mirrored")
	}
	for _, d := range l.unit {
		switch {
		case !d.mirrored:
			return fmt.Errorf("%s is not mirrored: set up mirroring, or take it out of the agent's configuration; nothing "+
				"was changed", d.Database)
		case d.isInaccessible():
			return fmt.Errorf("%s is %s: read SQL Server's error log; nothing was changed", d.Database, d.DatabaseState)
		case d.delaysDurability():
			return errDelayed(d)
		case d.isMirror() && d.Connected():
		case !d.isPrincipal():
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
func (e *Engine) failOverPrincipals(ctx context.Context, l snapshot) error {
	for _, d := range l.unit {
		if !d.isPrincipal() {
			continue
		}
		if err := e.applyChange(ctx, e.Client, manualFailover(d.Database)); err != nil {
			after, pollErr := e.poll(ctx)
			if pollErr != nil {
				return fmt.Errorf("exchange the roles of %s: %w (the state of the other databases is unknown: %w)",
					d.Database, err, pollErr)
			}
			return errSplit(after, fmt.Errorf("exchange the roles of %s: %w", d.Database, err))
		}
		e.Log.InfoContext(ctx, "roles exchanged", "database", d.Database)
	}
	return nil
}

// errSplit reports where each database is after a failed handover.
func errSplit(l snapshot, cause error) error {
	moved := l.namesWhere(database.isMirror)
	left := l.namesWhere(func(d database) bool { return !d.isMirror() })
	if len(moved) == 0 {
		return fmt.Errorf("%w; nothing has moved", cause)
	}
	return fmt.Errorf("%w; the pair is split: %s moved to the partner, %s not; the partner's agent hands back what has "+
		"moved, or brings the rest over", cause, joinNames(moved), joinNames(left))
}
