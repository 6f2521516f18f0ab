//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A mirror marks every replicated event as disabled, whatever its state on the primary, and a promotion does not
// change that. The primary's engine therefore records the disabled events in a table, and the next primary
// enables the rest. It updates the table with every health check, and once more when a handover has drained it.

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

const (
	// The time between two comparisons with the record grows with their cost, up to maxEventInterval.
	eventCostFactor  = 20
	maxEventInterval = 2 * time.Second
	// eventRetryInterval applies instead after a failure.
	eventRetryInterval = 5 * time.Second
)

// eventRecorder is a primary's state for those updates.
type eventRecorder struct {
	rounds background.Poller[eventRound]
	update background.Job // stopped before the server gives up the primary's role
	last   eventRound     // used only by Observe
}

// eventRound is the outcome of one comparison, and of the update that it has caused.
type eventRound struct {
	took time.Duration // by the comparison
	err  error
}

// eventWarnings starts the next round on a primary if it is due, and reports the failure of the last.
func (e *Engine) eventWarnings(ctx context.Context, r *process.Run, state *engine.State) []engine.Warning {
	canCommit := state.Commits == engine.CommitsAlone || state.Mirror.Attached // Otherwise the commit would only wait.
	// Until the events have their state from the last primary, the table is the only record of it.
	if state.Role != engine.RolePrimary || !canCommit || e.inst.ReadMeta().Events == eventsAll {
		return nil
	}
	c := &e.notices.events
	interval := min(eventCostFactor*c.last.took, maxEventInterval)
	if c.last.err != nil {
		interval = eventRetryInterval
	}
	c.last, _ = c.rounds.Latest(ctx, background.Check[eventRound]{
		Subject: r.ID, Interval: interval, Timeout: noticeInterval, Start: e.tasks.Until(r.Gone),
		Run: func(ctx context.Context) eventRound {
			began := clock.Now()
			recorded, err := e.checkConn.AreEventsRecorded(ctx)
			took := clock.Since(began)
			if err == nil && !recorded {
				err = e.updateEventRecord(ctx, r)
			}
			if sqlconn.HasCode(err, sqlconn.CodeLockTimeout) {
				err = nil // The next round tries again.
			}
			return eventRound{took: took, err: err}
		},
	})
	if c.last.err == nil {
		return nil
	}
	return []engine.Warning{warning.EventsNotRecorded.With(
		"disabled events are not recorded for the next primary, which would enable them: "+c.last.err.Error(), "")}
}

// updateEventRecord records the disabled events, unless a restore is writing the table. The agent's account can write
// despite read_only, so that must neither begin nor continue after stopDeferred.
func (e *Engine) updateEventRecord(ctx context.Context, r *process.Run) (failed error) {
	job := &e.notices.events.update
	job.Start(ctx, e.tasks.Until(r.Gone), func(ctx context.Context) {
		if e.promoted.Load() != r || e.unpaired.Load() {
			return
		}
		err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
			if all, err := s.ProcessList(ctx); err != nil || slices.ContainsFunc(all, mayRestoreOwnTables) {
				return err
			}
			return s.RecordEvents(ctx)
		})
		if ctx.Err() == nil {
			failed = err
		}
	})
	if done := job.Done(); done != nil {
		<-done
	}
	return failed
}

// recordEventsForHandover brings the record up to date once no client can change an event any more. It commits only if
// one has just done so. A handover that is no switchover is needed even if the table cannot be written.
func (e *Engine) recordEventsForHandover(ctx context.Context, peer engine.Peer) error {
	if e.inst.ReadMeta().Events == eventsAll {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, confirmTimeout, errors.New("timed out"))
	defer cancel()
	err := e.adminConn.RecordEvents(ctx)
	if err == nil {
		return nil
	}
	if peer.Switchover || ctx.Err() != nil { // After a timeout, the commit may still follow the final position.
		return fmt.Errorf("record the disabled events, which %s would otherwise enable: %w", peer.Host, err)
	}
	e.log.WarnContext(ctx, "the next primary may enable events that were just disabled", slog.Any("error", err))
	return nil
}
