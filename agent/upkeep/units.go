package upkeep

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// packageUnits keeps the systemd units of the database's packages in step with whether the instance is paired. It
// works outside the loop, because systemd may take seconds to reload.
type packageUnits struct {
	engine engine.UnitOverrider // nil: the engine has no such units
	log    *slog.Logger
	wake   chan struct{}
	paired atomic.Bool
}

func newPackageUnits(eng engine.Engine, log *slog.Logger) *packageUnits {
	u := &packageUnits{log: log, wake: make(chan struct{}, 1)}
	u.engine, _ = eng.(engine.UnitOverrider)
	return u
}

func (u *packageUnits) setPaired(paired bool) {
	u.paired.Store(paired)
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// unitRetryDelay is the wait after a failure, as when systemd was too busy to respond.
const unitRetryDelay = time.Minute

func (u *packageUnits) run(ctx context.Context) {
	var retry <-chan time.Time
	for u.engine != nil {
		select {
		case <-ctx.Done():
			return
		case <-u.wake:
		case <-retry:
		}
		err := u.engine.OverrideUnits(ctx, u.paired.Load())
		if err != nil && retry == nil && ctx.Err() == nil {
			u.log.WarnContext(ctx, "could not update the database's systemd units, so systemd may restart a fenced server; "+
				"retrying", "error", err)
		}
		if retry = nil; err != nil {
			retry = time.After(unitRetryDelay)
		}
	}
}
