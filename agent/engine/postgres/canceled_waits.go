//go:build linux

package postgres

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/agent/warning"
)

// canceledWaits runs the counter beside the health checks, which must not wait for the log's disk.
type canceledWaits struct {
	walreport.CancelCounter
	busy   atomic.Bool
	failed atomic.Bool // the last save failed; logged once
}

// observeCanceledWaits passes a health check that began at the given time to the counter, and adds its warning.
func (e *Engine) observeCanceledWaits(ctx context.Context, r *postmaster.Run, at time.Time, state *engine.State) {
	w := &e.canceled
	var update func() error
	switch {
	case r == nil && state.History != nil && !state.History.Exact:
		return // Like the scan of the WAL, saving the count must not compete with the failover.
	case r == nil:
		update = func() error { return w.Finish(at) }
	case state.Role != engine.RolePrimary || !r.Governed():
		return
	case state.Refused != "":
		update = w.Suspend
	default:
		s := walreport.CancelSample{
			Run: r.ID, PID: r.PID, At: at, Released: state.Commits == engine.CommitsAlone,
			Flushed: pgwal.LSN(state.Position.Offset), Confirmed: pgwal.LSN(state.Mirror.Confirmed.Offset),
		}
		update = func() error {
			e.loadTranslations(context.WithoutCancel(ctx), r)
			return w.Observe(s)
		}
		state.Mirror.CanceledWaits = w.Unconfirmed() > 0 && !s.Released
		if state.Mirror.CanceledWaits {
			state.Warnings = append(state.Warnings, warning.CanceledWaits.With(
				"commits whose wait for the mirror was canceled are visible on the primary but not yet on the "+
					"mirror; clients may have been told that they succeeded, so the mirror is not promoted without them",
				"bring the mirror back"))
		}
	}
	count := func(context.Context) { e.logCountError(update()); w.busy.Store(false) }
	if w.busy.CompareAndSwap(false, true) && !e.checkStarter(nil)(ctx, count) {
		w.busy.Store(false)
	}
}

func (e *Engine) logCountError(err error) {
	if reported := e.canceled.failed.Swap(err != nil); err != nil && !reported {
		e.log.Warn("could not save the count of canceled commit waits", slog.Any("error", err))
	}
}

// loadTranslations must precede the first read of the server log, which would otherwise skip translated messages.
func (e *Engine) loadTranslations(ctx context.Context, r *postmaster.Run) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := e.canceled.LoadTranslations(ctx, e.observeConn.Bind(r)); err != nil {
		e.log.DebugContext(ctx, "could not read the translations of the server's messages", slog.Any("error", err))
	}
}

// watchLogSettings tells the counter whether the server logs canceled waits. It returns no warnings, but runs as a
// warning source because it reads the configuration files.
func (e *Engine) watchLogSettings(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning {
	if why, err := walreport.FindCancelSuppression(ctx, ask, r.PID); err == nil { // A rejoin checks again.
		e.canceled.SetSuppression(why)
	}
	return nil
}

// countCanceledWaits returns the canceled waits in the WAL after common. r is the former primary, now a standby.
func (e *Engine) countCanceledWaits(ctx context.Context, r *postmaster.Run, common pgwal.LSN) walreport.CancelTally {
	tally := e.canceled.After(common)
	if why, err := walreport.FindCancelSuppression(ctx, e.checkConn.Bind(r), r.PID); err != nil {
		tally.Unknown = err.Error()
	} else if why != "" {
		tally.Unknown = why
	}
	return tally
}
