package operations

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/task"
)

// checkingEngine fails a dry run, and hangs in any other check.
type checkingEngine struct {
	engine.Engine
	engine.Upgrader
	calls int
}

func (e *checkingEngine) CheckUpgrade(ctx context.Context, u engine.Upgrade) error {
	if e.calls++; u.DryRun {
		return errors.New("not\ninstalled")
	}
	<-ctx.Done()
	return nil
}

func TestUpgradeCheckRunsOnceForEachOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := &checkingEngine{}
		c := upgradeCheck{engine: e, spawn: func(f func()) { go f() }, changed: func() {}}
		check, prepare := task.Order{Kind: task.Check, Procedure: "1"}, task.Order{Kind: task.Prepare, Procedure: "2"}
		for _, order := range []task.Order{check, check, prepare, prepare, {}} {
			c.applyOrder(t.Context(), order, true)
			synctest.Wait()
			var want task.Result
			if order == check {
				want = task.Result{Order: check, Err: "not installed"}
			}
			if got := c.currentResult(); got != want {
				t.Errorf("order %+v has result %+v, want %+v", order, got, want)
			}
		}
		if e.calls != 2 || !c.running.TryLock() {
			t.Errorf("%d checks ran, want 2 that have ended", e.calls)
		}
	})
}
