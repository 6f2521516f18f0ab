package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
)

// stage is the progress of a planned handover as clients see it, while the database still accepts writes.
type stage int32

const (
	// announced: the hooks are running. Clients are unaffected.
	announced stage = iota
	// holding: PgBouncer is being paused, and transactions are finishing.
	holding
	// stopping: client sessions are closing. Load balancers are notified only now, because they close sessions
	// immediately and the preparation may take minutes.
	stopping
)

// releasingHookTimeout bounds the wait for hooks before a handover.
const releasingHookTimeout = 10 * time.Second

// hasReachedStage reports whether a planned handover has reached stage s. Any operation other than OpHandOver
// stops writes immediately.
func (i *instance) hasReachedStage(st hold.Status, s stage) bool {
	return st.HandingOver && (st.Op != hold.OpHandOver || stage(i.stage.Load()) >= s)
}

// balancerStatus returns the status that load balancers see.
func (i *instance) balancerStatus(st hold.Status) hold.Status {
	st.HandingOver = i.hasReachedStage(st, stopping)
	return st
}

// enterStage records a stage and wakes the loop to publish it.
func (i *instance) enterStage(s stage) {
	i.stage.Store(int32(s))
	i.post(i.name, hold.Tick{})
}

// handOver notifies clients and hands the database over to the partner. Hooks and checkpoints may outlast the
// witness's timeout. If the switchover was aborted before the database stops, the database keeps running.
func (i *instance) handOver(op operation) (everything bool, err error) {
	if op.inPlace { // a paused PgBouncer would have no new primary to wait for
		h, err := i.engine.HandOver(op.ctx, op.peer)
		return h.MirrorHasEverything, err
	}
	i.stage.Store(int32(announced)) // an aborted handover may have advanced it
	i.cut.Store(nil)
	i.post(i.name, hold.HandOverProgress{ID: op.id})
	op.notice(op.ctx)
	stops := func() error {
		// The loop cancels op.ctx; the engine's derived context may be canceled slightly later.
		if err := i.postAndWait(op.ctx, i.name, hold.HandOverProgress{ID: op.id, Over: true}); err != nil {
			return fmt.Errorf("the switchover was aborted before the database stopped: %w", err)
		}
		i.enterStage(stopping)
		return nil
	}
	if !i.config.Spec().CallsBeforeStop {
		if err := stops(); err != nil {
			return false, err
		}
	}
	op.peer.BeforeStop = func(ctx context.Context) error {
		i.stage.Store(int32(holding))
		if err := i.drainClients(ctx, op); err != nil {
			return err
		}
		if err := stops(); err != nil {
			return err
		}
		i.finishTransactions(ctx)
		return nil
	}
	h, err := i.engine.HandOver(op.ctx, op.peer)
	return h.MirrorHasEverything, err
}

// resumePoolers resumes PgBouncer as soon as either host accepts writes. Both agents do so, because either may be
// unable to reach PgBouncer. A manual PAUSE is left in place.
func (i *instance) resumePoolers(ctx context.Context, st hold.Status) {
	if file := i.state.File; i.managed && file.Epoch != i.begun {
		// A primary that serves from the start of an epoch has only got another mirror.
		if i.begun = file.Epoch; file.Epoch > 1 && file.Primary == i.state.Self && !st.Serving {
			i.pools.Suspect(ctx)
		}
	}
	if i.pools.Hold() && i.hasServingPrimary(st) {
		i.pools.Resume()
	}
}

// abandonedPauseDelay is added to the lease before a lost partner's PAUSE is undone. It leaves time for a failover or
// for the restart of that agent, after which clients would find a primary.
const abandonedPauseDelay = 5 * time.Second

// resumeAbandonedPoolers undoes the PAUSE of a partner whose agent has died. Nothing else would if no failover follows,
// as in a paused pair.
func (i *instance) resumeAbandonedPoolers(ctx context.Context, now hold.Instant) {
	file := &i.state.File
	if i.peer.pausesPoolers && file.Primary != i.state.Self && now.Sub(i.peer.at) > file.Timing.Lease+abandonedPauseDelay {
		i.peer.pausesPoolers = false
		i.pools.Suspect(ctx)
		i.pools.Resume()
	}
}

// announcePause updates what the partner is told about the poolers, and reports whether that has changed. The
// announcement begins with the handover, so that it precedes the PAUSE.
func (i *instance) announcePause(st hold.Status) bool {
	before := i.pausesPoolers
	i.pausesPoolers = len(i.config.PgBouncer.Consoles) > 0 && (st.HandingOver || i.pools.MayBePaused())
	return i.pausesPoolers != before
}

// hasServingPrimary reports whether resumed PgBouncer clients would find a primary.
func (i *instance) hasServingPrimary(st hold.Status) bool {
	return i.acceptsClients(st) && !i.hasReachedStage(st, holding) ||
		i.peer.acceptsClients(i.pairFile()) && i.peer.epoch == i.state.File.Epoch
}
