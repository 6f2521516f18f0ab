package routing

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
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
func (r *Router) hasReachedStage(st lease.Status, s stage) bool {
	return st.HandingOver && (st.Op != lease.OpHandOver || stage(r.stage.Load()) >= s)
}

// BalancerStatus returns the status that load balancers see.
func (r *Router) BalancerStatus(st lease.Status) lease.Status {
	st.HandingOver = r.hasReachedStage(st, stopping)
	return st
}

// enterStage records a stage and wakes the loop to publish it.
func (r *Router) enterStage(s stage) {
	r.stage.Store(int32(s))
	r.o.Post(lease.Tick{})
}

// handover is one operation that hands the database over.
type handover struct {
	id      uint64
	epoch   protocol.Epoch
	inPlace bool // see lease.Do.InPlace
	peer    engine.Peer
	// notice runs the hooks that precede a handover, and waits for them.
	notice func(ctx context.Context)
}

// BeginOperation must precede every operation. If that is a handover, the operation's goroutine must call the result,
// which reports whether the mirror has everything.
func (r *Router) BeginOperation(do lease.Do, file *lease.File) func(context.Context, engine.Peer) (bool, error) {
	r.stage.Store(int32(announced))
	op := handover{id: do.ID, epoch: file.Epoch, inPlace: do.InPlace, notice: r.hooks.beforeRelease(file)}
	return func(ctx context.Context, peer engine.Peer) (bool, error) {
		op.peer = peer
		return r.handOver(ctx, op)
	}
}

// checkpointer is an engine whose clean stop must first write its dirty buffers.
type checkpointer interface {
	Checkpoint(ctx context.Context, peer engine.Peer) error
}

// handOver notifies clients and hands the database over to the partner. If the switchover is canceled or times out
// before the database stops, the database keeps running.
func (r *Router) handOver(ctx context.Context, op handover) (everything bool, err error) {
	if op.inPlace { // a paused PgBouncer would have no new primary to wait for
		h, err := r.o.Engine.HandOver(ctx, op.peer)
		return h.MirrorHasEverything, err
	}
	r.stage.Store(int32(announced)) // an aborted handover may have advanced it
	r.cut.Store(nil)
	r.o.Post(lease.HandOverProgress{ID: op.id})
	if database, ok := r.o.Engine.(checkpointer); ok && op.peer.Switchover {
		// Before the hooks, which may turn clients away: it can take many minutes.
		if err := database.Checkpoint(ctx, op.peer); err != nil {
			return false, err
		}
	}
	op.notice(ctx)
	stops := func() error {
		// The loop cancels the outer ctx; the engine's derived context may be canceled slightly later.
		if err := r.o.PostAndWait(ctx, lease.HandOverProgress{ID: op.id, Over: true}); err != nil {
			return fmt.Errorf("the switchover was aborted before the database stopped: %w", err)
		}
		r.enterStage(stopping)
		return nil
	}
	if !r.o.Config.Spec().CallsBeforeStop {
		if err := stops(); err != nil {
			return false, err
		}
	}
	op.peer.BeforeStop = func(ctx context.Context) error {
		if err := r.localData.Confirm(ctx, op.peer); err != nil {
			return err
		}
		r.stage.Store(int32(holding))
		if err := r.drainClients(ctx, op); err != nil {
			return err
		}
		// A drain may have waited for a transaction that has filled an unlogged table.
		if err := r.localData.Confirm(ctx, op.peer); err != nil {
			return err
		}
		if err := stops(); err != nil {
			return err
		}
		r.finishTransactions(ctx)
		return nil
	}
	h, err := r.o.Engine.HandOver(ctx, op.peer)
	return h.MirrorHasEverything, err
}
