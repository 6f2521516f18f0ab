//go:build linux

package mariadb

import (
	"context"
	"errors"

	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// A mirror marks every replicated event as disabled, whatever its state on the primary, and a promotion does not
// change that. The primary's engine therefore records the disabled events in a table, and the next primary
// enables the rest.

// A new primary's pending work for scheduled events.
const (
	eventsAll       = "all"       // give each event the state that it had at the last primary, and start the scheduler
	eventsScheduler = "scheduler" // only start the scheduler: this host was the last primary
)

// restoreEvents lets scheduled events run on a new primary, if the administrator wants that.
func (e *Engine) restoreEvents(ctx context.Context, s *sqlconn.Session) error {
	due := e.inst.ReadMeta().Events
	if due == "" {
		return nil
	}
	var failed error
	if due == eventsAll {
		failed = s.AlignEvents(ctx)
	}
	if errors.Is(failed, sqlconn.ErrMayRepeat) {
		return failed
	}
	wanted, err := e.inst.WantsScheduler(ctx)
	if err == nil && wanted {
		err = s.ExecAll(ctx, "set global event_scheduler = on")
	}
	if err = errors.Join(failed, err); err != nil {
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.Events = "" })
}
