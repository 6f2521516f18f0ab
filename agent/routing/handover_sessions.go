package routing

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
)

// drainClients pauses the poolers before a handover stops the database, and counts the sessions that remain. Only a
// switchover can be refused: a shutdown or a forced failover must proceed.
func (r *Router) drainClients(ctx context.Context, op handover) error {
	database, ok := r.o.Engine.(engine.SessionLister)
	if !ok || !op.peer.Switchover {
		r.pools.Pause(ctx)
		return nil
	}
	if !r.o.Config.PgBouncer.Drain {
		r.pools.Pause(ctx)
	} else if err := r.pools.Drain(ctx, database); err != nil {
		return err
	}
	sessions, err := database.ListSessions(ctx)
	if err != nil {
		r.o.Log.WarnContext(ctx, "cannot count the sessions that the switchover cuts", "error", err)
		return nil
	}
	cut := protocol.SessionsCut{Epoch: op.epoch, Sessions: uint32(len(sessions))}
	for _, s := range sessions {
		if s.Busy {
			cut.Busy++
		}
	}
	r.cut.Store(&cut)
	return nil
}

// transactionFinisher is an engine that can refuse new clients while running transactions finish.
type transactionFinisher interface {
	FinishTransactions(ctx context.Context, timeout time.Duration) (busy int, err error)
}

// finishTimeout bounds finishTransactions. Other clients cannot write meanwhile.
const finishTimeout = 250 * time.Millisecond

// finishTransactions lets the sessions that drainClients has counted finish their transactions, unless a pooler has
// already given them time. If all are idle, closing them first would only add to the downtime. The handover must be
// past the point where it can be aborted.
func (r *Router) finishTransactions(ctx context.Context) {
	database, ok := r.o.Engine.(transactionFinisher)
	cut := r.sessionsCut()
	if !ok || cut.Busy == 0 || len(r.o.Config.PgBouncer.Consoles) > 0 {
		return
	}
	switch busy, err := database.FinishTransactions(ctx, finishTimeout); {
	case err != nil:
		r.o.Log.WarnContext(ctx, "cannot wait for running transactions", "error", err)
	case r.o.Config.Gate.Listen == "": // A gate has already cut its sessions, so the first count stands.
		cut.Busy = uint32(busy)
		cut.Sessions = max(cut.Sessions, uint32(busy))
		r.cut.Store(&cut)
	}
}

// sessionsCut returns what the last handover has cut.
func (r *Router) sessionsCut() protocol.SessionsCut {
	if cut := r.cut.Load(); cut != nil {
		return *cut
	}
	return protocol.SessionsCut{}
}
