package agent

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link"
)

// drainClients pauses the poolers before a handover stops the database, and counts the sessions that remain. Only a
// switchover can be refused: a shutdown or a forced failover must proceed.
func (i *instance) drainClients(ctx context.Context, op operation) error {
	database, ok := i.engine.(engine.SessionLister)
	if !ok || !op.peer.Switchover {
		i.pools.Pause(ctx)
		return nil
	}
	if !i.config.PgBouncer.Drain {
		i.pools.Pause(ctx)
	} else if err := i.pools.Drain(ctx, database); err != nil {
		return err
	}
	sessions, err := database.ListSessions(ctx)
	if err != nil {
		i.log.WarnContext(ctx, "cannot count the sessions that the switchover cuts", "error", err)
		return nil
	}
	cut := link.SessionsCut{Epoch: op.epoch, Sessions: uint32(len(sessions))}
	for _, s := range sessions {
		if s.Busy {
			cut.Busy++
		}
	}
	i.cut.Store(&cut)
	return nil
}

// transactionFinisher is an engine that can refuse new clients while running transactions finish.
type transactionFinisher interface {
	FinishTransactions(ctx context.Context, timeout time.Duration) (busy int, err error)
}

// finishTimeout bounds finishTransactions. Other clients cannot write meanwhile.
const finishTimeout = 250 * time.Millisecond

// finishTransactions lets the sessions that drainClients has counted finish their transactions, unless a pooler has
// already given them time. The handover must be past the point where it can be aborted.
func (i *instance) finishTransactions(ctx context.Context) {
	database, ok := i.engine.(transactionFinisher)
	cut := i.sessionsCut()
	if !ok || cut.Sessions == 0 || len(i.config.PgBouncer.Consoles) > 0 {
		return
	}
	switch busy, err := database.FinishTransactions(ctx, finishTimeout); {
	case err != nil:
		i.log.WarnContext(ctx, "cannot wait for running transactions", "error", err)
	case i.config.Gate.Listen == "": // A gate has already cut its sessions, so the first count stands.
		cut.Busy, cut.Sessions = uint32(busy), max(cut.Sessions, uint32(busy))
		i.cut.Store(&cut)
	}
}

// sessionsCut returns what the last handover has cut.
func (i *instance) sessionsCut() link.SessionsCut {
	if cut := i.cut.Load(); cut != nil {
		return *cut
	}
	return link.SessionsCut{}
}
