package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/task"
)

// operation is one engine call, requested by a hold.Do.
type operation struct {
	ctx      context.Context
	id       uint64
	op       hold.Op
	epoch    hold.Epoch
	peer     engine.Peer
	task     task.Order
	inPlace  bool       // see hold.Do.InPlace
	ownData  bool       // see instance.hasOwnData
	followed hold.Epoch // as in the epoch file
	// notice runs the hooks that precede a handover, and waits for them.
	notice func(ctx context.Context)
}

// stepText passes a long operation's progress from its goroutine to the reports.
type stepText struct {
	mu   sync.Mutex
	text string
}

func (s *stepText) set(t string) { s.mu.Lock(); s.text = t; s.mu.Unlock() }
func (s *stepText) get() string  { s.mu.Lock(); defer s.mu.Unlock(); return s.text }

// runOperations executes operations sequentially.
func (i *instance) runOperations(ctx context.Context, clock func() hold.Instant) {
	for {
		select {
		case <-ctx.Done():
			return
		case op := <-i.ops:
			if op.ctx.Err() != nil {
				continue
			}
			i.post(i.name, i.runOperation(op, clock))
		}
	}
}

func (i *instance) runOperation(op operation, clock func() hold.Instant) hold.EngineDone {
	done := hold.EngineDone{Op: op.op, ID: op.id}
	began := clock()
	var err error
	switch op.op {
	case hold.OpFollow:
		err = i.examiner.observeRejoin(op, func(peer engine.Peer) error {
			return i.engine.Follow(op.ctx, peer, i.setProgress)
		})
	case hold.OpPromote:
		err = i.fence.Within(op.ctx, func(ctx context.Context) error { return i.engine.Promote(ctx, op.peer) })
	case hold.OpHold:
		err = i.fence.Within(op.ctx, func(ctx context.Context) error { return i.engine.HoldCommits(ctx, op.peer) })
	case hold.OpReleaseCommits:
		err = i.fence.Within(op.ctx, i.engine.ReleaseCommits)
	case hold.OpHandOver:
		done.Everything, err = i.handOver(op)
	case hold.OpStop:
		err = i.engine.Stop(op.ctx)
	case hold.OpLetGo:
		err = i.engine.LetGo(op.ctx)
	case hold.OpTask:
		err = i.runTask(op)
	case hold.OpNone:
	default:
		panic(fmt.Sprintf("agent: unknown operation %d", op.op))
	}
	i.step.set("")
	i.saved.finishOperation()
	switch {
	case err != nil:
	case done.Everything: // skip the health check: clients are waiting, and it would show nothing new
		done.Engine = hold.Observation{Began: i.checks.nextStart(clock())}
	default:
		done.Engine, err = i.observeEngine(op.ctx, clock)
	}
	if err != nil {
		done.Err = engine.OneLine(err.Error())
		done.Foreign = errors.Is(err, engine.ErrForeign)
		done.Older, done.KeepsCommits = errors.Is(err, engine.ErrOlder), errors.Is(err, engine.ErrKeepsCommits)
		done.Cut = errors.Is(err, engine.ErrFenced) || errors.Is(err, fence.ErrEnded)
		i.log.DebugContext(op.ctx, "database operation failed", "op", op.op.String(), "error", done.Err)
		return done
	}
	if op.op == hold.OpPromote || op.op == hold.OpFollow {
		i.cameUp.Store(int64(clock()))
	}
	i.log.InfoContext(op.ctx, "database operation done", "op", op.op.String(),
		"took", clock().Sub(began).Round(time.Millisecond))
	return done
}

func (i *instance) setProgress(p engine.Progress) { i.step.set(p.String()) }

// startOperation cancels the running operation, if any, and queues the next.
func (i *instance) startOperation(ctx context.Context, do hold.Do, pair string, notice func(context.Context)) {
	i.stage.Store(int32(announced))
	if i.cancelOp != nil {
		i.cancelOp()
		i.cancelOp = nil
	}
	if do.Op == hold.OpNone {
		return
	}
	var opCtx context.Context
	opCtx, i.cancelOp = context.WithCancel(i.withTimeouts(ctx))
	i.log.DebugContext(ctx, "database operation started", "op", do.Op.String())
	select {
	case <-i.ops: // canceled above and not started; an engine that ignores cancellation must not block the loop
	default:
	}
	mirror := do.Peer.Host + "=" + do.Peer.Instance
	if do.Op == hold.OpFollow || do.Op == hold.OpTask {
		mirror = i.state.Self + "=" + i.name
	}
	peer := engine.Peer{
		Pair: pair, Mirror: mirror, Host: do.Peer.Host, Address: do.Peer.ServiceAddress, SystemID: do.Peer.SystemID,
		Alone: do.Alone, KeepReleased: do.KeepReleased, Async: do.Async, Delay: do.Delay, Verify: do.Verify,
		Mark: do.Mark, UsedTimeline: do.UsedTimeline, Keep: do.Keep[:], Joined: do.Joined, LossAccepted: do.LossAccepted,
		Switchover: do.Switchover,
		Lease:      max(i.state.File.Longest, i.state.File.Timing.Lease),
		Password:   func(ctx context.Context) (string, error) { return i.askPassword(ctx, do.Peer.Host, pair) },
	}
	peer.OnSaving, peer.OnDiverged = i.saved.newCallbacks(&i.state.File)
	i.ops <- operation{
		ctx: opCtx, id: do.ID, op: do.Op, epoch: i.state.File.Epoch, task: do.Task, inPlace: do.InPlace, notice: notice,
		peer: peer, ownData: do.Op == hold.OpFollow && i.hasOwnData(), followed: i.state.File.Followed,
	}
}
