package agent

import (
	"context"
	"math"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/clock"
)

const (
	// idleWaitTimeout bounds awaitIdleSessions. Pages that are dirtied meanwhile lengthen the shutdown checkpoint.
	idleWaitTimeout  = 250 * time.Millisecond
	idlePollInterval = 2 * time.Millisecond
	// longTransactionAge is the age from which a transaction is not expected to finish within idleWaitTimeout.
	longTransactionAge = time.Second
)

// drainClients lets transactions finish before a handover stops the database, and counts the sessions that remain. Only
// a switchover can be refused: a shutdown or a forced failover must proceed.
func (i *instance) drainClients(ctx context.Context, op operation) error {
	database, ok := i.engine.(engine.SessionLister)
	if !ok || !op.peer.Switchover {
		i.pools.Pause(ctx)
		return nil
	}
	var timeout time.Duration // behind a paused PgBouncer, any further wait would be downtime
	switch c := i.config.PgBouncer; {
	case len(c.Consoles) == 0:
		timeout = idleWaitTimeout
	case c.Drain:
		if err := i.pools.Drain(ctx, database); err != nil {
			return err
		}
	default:
		i.pools.Pause(ctx)
	}
	if cut, err := awaitIdleSessions(ctx, database, timeout); err != nil {
		i.log.WarnContext(ctx, "cannot count the sessions that the switchover cuts", "error", err)
	} else {
		cut.Epoch = op.epoch
		i.cut.Store(&cut)
	}
	return nil
}

// awaitIdleSessions waits for a moment without a short transaction, and counts the sessions then. A busy database has
// no such moment, so after half of the timeout it settles for the fewest transactions seen. Clients are served
// meanwhile.
func awaitIdleSessions(
	ctx context.Context, database engine.SessionLister, timeout time.Duration,
) (link.SessionsCut, error) {
	for began, fewest, previous := clock.Now(), math.MaxInt, 0; ; {
		sessions, err := database.ListSessions(ctx)
		cut, short := link.SessionsCut{Sessions: uint32(len(sessions))}, 0
		for _, s := range sessions {
			if s.Busy {
				cut.Busy++
			}
			if s.Busy && s.Age < longTransactionAge {
				short++
			}
		}
		waited := clock.Since(began)
		if err != nil || short == 0 || waited >= timeout || waited >= timeout/2 && short <= fewest && short < previous {
			return cut, err
		}
		fewest, previous = min(fewest, short), short
		if err := clock.Sleep(ctx, idlePollInterval); err != nil {
			return cut, err
		}
	}
}

// sessionsCut returns what the last handover has cut.
func (i *instance) sessionsCut() link.SessionsCut {
	if cut := i.cut.Load(); cut != nil {
		return *cut
	}
	return link.SessionsCut{}
}
