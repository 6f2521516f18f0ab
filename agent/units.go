package agent

import (
	"context"
	"log/slog"
	"sync/atomic"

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

func (u *packageUnits) run(ctx context.Context) {
	for u.engine != nil {
		select {
		case <-ctx.Done():
			return
		case <-u.wake:
		}
		if err := u.engine.OverrideUnits(ctx, u.paired.Load()); err != nil && ctx.Err() == nil {
			u.log.WarnContext(ctx, "could not update the database's systemd units; systemctl may report misleading results",
				"error", err, "do", "fix the cause, then restart witness-agent")
		}
	}
}
