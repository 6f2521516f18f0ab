package operations

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
)

// runTask executes a lease.OpTask.
func (r *Runner) runTask(op operation) error {
	if recloner, ok := r.o.Engine.(engine.Recloner); ok && op.task.Kind == protocol.TaskReclone {
		r.o.Log.InfoContext(op.ctx, "cloning the database at an operator's request", "procedure", op.task.Procedure)
		return recloner.Reclone(op.ctx, op.peer, r.setProgress)
	}
	if upgrader, ok := r.o.Engine.(engine.Upgrader); ok {
		switch op.task.Kind {
		case protocol.TaskConvert:
			r.o.Observer.SetStep(fmt.Sprintf("converting the data to version %d", op.task.Version))
			return upgrader.ConvertData(op.ctx, op.task.Version)
		case protocol.TaskCommit:
			return upgrader.CommitUpgrade(op.ctx, op.task.Version)
		case protocol.TaskRevert:
			r.o.Log.WarnContext(op.ctx, "rolling back a major upgrade", "procedure", op.task.Procedure)
			return upgrader.RevertUpgrade(op.ctx)
		case protocol.TaskFollow:
			return upgrader.FollowUpgrade(op.ctx, op.task.Version, op.peer, r.setProgress)
		case protocol.TaskNone, protocol.TaskExpose, protocol.TaskReclone, protocol.TaskCheck, protocol.TaskPrepare,
			protocol.TaskWait:
		}
	}
	return fmt.Errorf("engine %s does not support this operation", r.o.Engine.Kind())
}

// upgradeCheck runs the checks of a major upgrade beside the engine's operations. They can take minutes, in which the
// primary must still be able to release commits, and the mirror to take over. Only the loop calls its methods.
type upgradeCheck struct {
	engine  engine.Engine
	spawn   func(func())
	changed func() // there is a result to report

	order   protocol.TaskOrder
	cancel  context.CancelFunc
	running sync.Mutex // a canceled check cleans up before the next one starts
	result  atomic.Pointer[protocol.TaskResult]
}

// ApplyTask starts or cancels an upgrade check. It must follow every event.
func (r *Runner) ApplyTask(ctx context.Context, order protocol.TaskOrder, primary bool) {
	r.upgrade.applyOrder(ctx, order, primary)
}

// TaskResult returns the result of the ordered upgrade check, or zero.
func (r *Runner) TaskResult() protocol.TaskResult { return r.upgrade.currentResult() }

// applyOrder cancels the check of an earlier order, and starts one if the order asks for it.
func (c *upgradeCheck) applyOrder(ctx context.Context, order protocol.TaskOrder, primary bool) {
	if order == c.order {
		return
	}
	c.stop()
	c.order = order
	upgrader, ok := c.engine.(engine.Upgrader)
	if !ok || (order.Kind != protocol.TaskCheck && order.Kind != protocol.TaskPrepare) {
		return
	}
	ctx, c.cancel = context.WithCancel(ctx)
	c.spawn(func() {
		c.running.Lock()
		defer c.running.Unlock()
		result := protocol.TaskResult{Order: order}
		u := engine.Upgrade{Version: order.Version, Primary: primary, DryRun: order.Kind == protocol.TaskCheck}
		if err := upgrader.CheckUpgrade(ctx, u); err != nil {
			result.Err = engine.OneLine(err.Error())
		}
		if ctx.Err() == nil {
			c.result.Store(&result)
			c.changed()
		}
	})
}

func (c *upgradeCheck) currentResult() protocol.TaskResult {
	if r := c.result.Load(); r != nil && r.Order == c.order {
		return *r
	}
	return protocol.TaskResult{}
}

func (c *upgradeCheck) stop() {
	if c.cancel != nil {
		c.cancel()
	}
}
