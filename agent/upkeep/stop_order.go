package upkeep

import (
	"context"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// orderTimeout bounds the calls to systemd for one run of a database.
const orderTimeout = 30 * time.Second

// stopOrder sets the order in which systemd stops the agent and one database. The loop owns it.
type stopOrder struct {
	engine engine.Engine
	log    *slog.Logger
	spawn  func(func(context.Context)) // starts a goroutine that ends with the instance
	runID  string                      // the last database process whose stop order was set
}

// orderShutdown has systemd stop the agent before the unit and the mounts of each database, once for each run. A server
// that the agent adopted is still in the unit that started it. It is called by the loop, and does not wait.
func (o *stopOrder) orderShutdown(seen *lease.Observation) {
	placer, ok := o.engine.(engine.Placer)
	if !ok || seen.Role == lease.RoleNone || o.runID == seen.Run {
		return
	}
	o.runID = seen.Run
	o.spawn(func(ctx context.Context) {
		manager, supervised := systemd.Find()
		if !supervised {
			return
		}
		p, running := placer.Placement()
		unit, err := systemd.UnitOf(p.PID)
		if !running || err != nil {
			return // it has exited; the order is set again for the next process
		}
		limited, cancel := context.WithTimeout(ctx, orderTimeout)
		defer cancel()
		if err := manager.StopFirst(limited, unit, p.Dirs); err != nil && ctx.Err() == nil {
			o.log.WarnContext(ctx, "a shutdown may stop the database before it has handed over; drain the host first",
				"error", err)
		}
	})
}
