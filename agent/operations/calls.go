package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// HandOverFunc takes the clients through a handover, and reports whether the mirror has everything.
type HandOverFunc = func(ctx context.Context, peer engine.Peer) (bool, error)

// operation is one engine call, requested by a lease.Do.
type operation struct {
	ctx      context.Context
	id       uint64
	op       lease.Op
	epoch    protocol.Epoch
	peer     engine.Peer
	task     protocol.TaskOrder
	ownData  bool           // see hasOwnData
	followed protocol.Epoch // as in the epoch file
	handOver HandOverFunc
}

// runOperations executes operations sequentially.
func (r *Runner) runOperations(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case op := <-r.next:
			if op.ctx.Err() != nil {
				continue
			}
			r.o.Post(r.runOperation(op))
		}
	}
}

func (r *Runner) runOperation(op operation) lease.EngineDone {
	done := lease.EngineDone{Op: op.op, ID: op.id}
	began := r.o.Clock()
	var err error
	switch op.op {
	case lease.OpFollow:
		err = r.examiner.observeRejoin(op, func(peer engine.Peer) error {
			return r.o.Engine.Follow(op.ctx, peer, r.setProgress)
		})
	case lease.OpPromote:
		err = r.o.WithinLease(op.ctx, func(ctx context.Context) error { return r.o.Engine.Promote(ctx, op.peer) })
	case lease.OpHold:
		err = r.o.WithinLease(op.ctx, func(ctx context.Context) error { return r.o.Engine.HoldCommits(ctx, op.peer) })
	case lease.OpReleaseCommits:
		err = r.o.WithinLease(op.ctx, r.o.Engine.ReleaseCommits)
	case lease.OpHandOver:
		done.Everything, err = op.handOver(op.ctx, op.peer)
	case lease.OpStop:
		err = r.o.Engine.Stop(op.ctx)
	case lease.OpLetGo:
		err = r.o.Engine.LetGo(op.ctx)
	case lease.OpTask:
		err = r.runTask(op)
	case lease.OpNone:
	default:
		panic(fmt.Sprintf("agent: unknown operation %d", op.op))
	}
	r.o.Observer.SetStep("")
	r.o.Observer.NoteResult(err)
	r.saved.finishOperation()
	switch {
	case err != nil:
	case done.Everything: // skip the health check: clients are waiting, and it would show nothing new
		done.Engine = r.o.Observer.ObserveStopped()
	default:
		done.Engine, err = r.o.Observer.Observe(op.ctx)
	}
	if err != nil {
		done.Err = engine.OneLine(err.Error())
		done.Foreign = errors.Is(err, engine.ErrForeign)
		done.Older = errors.Is(err, engine.ErrOlder)
		done.KeepsCommits = errors.Is(err, engine.ErrKeepsCommits)
		done.Cut = errors.Is(err, engine.ErrFenced) || errors.Is(err, fence.ErrEnded)
		r.o.Log.DebugContext(op.ctx, "database operation failed", "op", op.op.String(), "error", done.Err)
		return done
	}
	if op.op == lease.OpPromote || op.op == lease.OpFollow {
		r.o.Observer.NoteRoleChange()
	}
	r.o.Log.InfoContext(op.ctx, "database operation done", "op", op.op.String(),
		"took", r.o.Clock().Sub(began).Round(time.Millisecond))
	return done
}

func (r *Runner) setProgress(p engine.Progress) { r.o.Observer.SetStep(p.String()) }

// setCheckpoint reports a handover's checkpoint at once, because the witness waits only while it advances. Nodes of
// earlier releases show the step.
func (r *Runner) setCheckpoint(c protocol.TaskCheckpoint) {
	before := r.checkpoint.Swap(&c)
	switch {
	case c.IsRunning():
		r.setProgress(engine.Progress{Step: "checkpoint", Detail: c.Detail})
	case before != nil && before.IsRunning():
		r.o.Observer.SetStep("")
	default:
		return
	}
	r.o.OnChange()
}

// Begin cancels the running operation, if any, and queues the next. It does not wait.
func (r *Runner) Begin(ctx context.Context, s *lease.State, do lease.Do, handOver HandOverFunc) {
	if r.cancel != nil {
		r.cancel()
		r.cancel = nil
	}
	if do.Op == lease.OpNone {
		return
	}
	var opCtx context.Context
	opCtx, r.cancel = context.WithCancel(r.o.Observer.WithTimeouts(ctx))
	r.o.Log.DebugContext(ctx, "database operation started", "op", do.Op.String())
	select {
	case <-r.next: // canceled above and not started; an engine that ignores cancellation must not block the loop
	default:
	}
	pair := s.File.Pair
	mirror := do.Peer.Host + "=" + do.Peer.Instance
	if do.Op == lease.OpFollow || do.Op == lease.OpTask {
		mirror = s.Self + "=" + r.o.Instance
	}
	peer := engine.Peer{
		Pair: pair, Mirror: mirror, Host: do.Peer.Host, Address: do.Peer.ServiceAddress, SystemID: do.Peer.SystemID,
		Alone: do.Alone, KeepReleased: do.KeepReleased, Async: do.Async, Delay: do.Delay, Verify: do.Verify,
		Mark: do.Mark, UsedTimeline: do.UsedTimeline, Keep: do.Keep[:], Joined: do.Joined, LossAccepted: do.LossAccepted,
		Switchover: do.Switchover, OnCheckpoint: r.setCheckpoint,
		Lease:    max(s.File.Longest, s.File.Timing.Lease),
		Password: func(ctx context.Context) (string, error) { return r.o.Password(ctx, do.Peer.Host, pair) },
		ReadCatalog: func(ctx context.Context, request []byte) ([]byte, error) {
			return r.o.ReadCatalog(ctx, do.Peer.Host, pair, request)
		},
		Certificate: func(ctx context.Context) ([]byte, error) { return r.o.ServerCertificate(ctx, do.Peer.Host, pair) },
	}
	peer.OnSaving, peer.OnDiverged = r.saved.newCallbacks(&s.File)
	r.next <- operation{
		ctx: opCtx, id: do.ID, op: do.Op, epoch: s.File.Epoch, task: do.Task, handOver: handOver,
		peer: peer, ownData: do.Op == lease.OpFollow && r.hasOwnData(s), followed: s.File.Followed,
	}
}
