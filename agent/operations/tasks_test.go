package operations

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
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
		check, prepare := protocol.TaskOrder{Kind: protocol.TaskCheck, Procedure: "1"}, protocol.TaskOrder{Kind: protocol.TaskPrepare, Procedure: "2"}
		for _, order := range []protocol.TaskOrder{check, check, prepare, prepare, {}} {
			c.applyOrder(t.Context(), order, true)
			synctest.Wait()
			var want protocol.TaskResult
			if order == check {
				want = protocol.TaskResult{Order: check, Err: "not installed"}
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
