//go:build linux

package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A mirror must replay all received WAL before it accepts writes, and it keeps confirming commits even if replay is
// slow or stopped. Each observation therefore estimates how long a promotion would take:
//
//   - a backlog takes the time that the measured replay rate implies;
//   - a manual pause, recovery conflicts and recovery_min_apply_delay end with the promotion;
//   - a pause because the primary raised a setting needs a restart, and a promotion would stop the server;
//   - any other stall, such as a hung disk, would continue.

const (
	// maxPromotionDelay is the longest remaining replay with which a mirror is promotable. If the primary is lost
	// earlier, the mirror keeps replaying and is promoted once it is within the limit, which takes no longer than
	// promoting at once.
	maxPromotionDelay = 30 * time.Second
	// replayStuckTimeout is how long replay may make no progress before it counts as stuck.
	replayStuckTimeout = 5 * time.Second
	// replayStallTimeout is how long replay may make no progress before the pair is not ready.
	replayStallTimeout = 3 * time.Second
	// maxSwitchoverDelay is the longest replay for which a healthy primary is stopped.
	maxSwitchoverDelay = 10 * time.Second
	// longestRecord exceeds the size of a WAL record, so more unreplayed WAL than this cannot be one partial record.
	longestRecord = 16 << 20
)

// replayState tracks a mirror's replay across observations.
type replayState struct {
	run      string
	replayed pgwal.LSN
	moved    time.Time // when replayed was last seen to grow
	idle     pgwal.LSN // the LSN at which replay last waited for more WAL
	replays  pgwal.ReplayRate
	// goal is the receive LSN at goalAt. The time to reach it reveals slow replay even if the backlog is small.
	goal   pgwal.LSN
	goalAt time.Time
	// stalled is the startup process's activity when replay stalled, or "" once it has progressed.
	stalled string
	// late means that a promotion would take too long. Follow reads it too.
	late atomic.Bool
}

// replaySample is one observation of a standby's replay.
type replaySample struct {
	replayed, received pgwal.LSN
	fresh              bool // nothing received in this run yet, so the end of the WAL is unknown
	paused             bool
}

// resetIfRestarted forgets what was seen of an earlier run of the server.
func (s *replayState) resetIfRestarted(run string) {
	if s.run == run {
		return
	}
	s.run = run
	s.replayed = 0
	s.moved = clock.Now()
	s.idle = 0
	s.replays = pgwal.ReplayRate{}
	s.goal = 0
	s.stalled = ""
}

// observeReplay fills in how long a promotion would take, or why it is impossible.
func (e *Engine) observeReplay(ctx context.Context, r *postmaster.Run, sample replaySample, state *engine.State) error {
	s := &e.replay
	s.resetIfRestarted(r.ID)
	left := int64(max(sample.received, sample.replayed) - sample.replayed)
	if sample.replayed != s.replayed || left == 0 {
		s.replayed = sample.replayed
		s.moved = clock.Now()
		s.stalled = ""
	}
	stood := clock.Now().Sub(s.moved)
	// waits means that a promotion would end the wait.
	why := ""
	waits := sample.paused
	switch {
	case sample.paused:
		low, err := e.inst.TooLow(ctx, e.observeConn.Bind(r))
		if err != nil {
			return err
		}
		if low != "" {
			// Streaming without replay is useless; this makes the agent call Follow.
			state.Following = false
			why = "PostgreSQL has stopped replay, because a setting is lower than the primary's, and would exit if " +
				"promoted: " + low + "; the agent restarts it with the higher value"
		} else {
			state.Warnings = append(state.Warnings, e.pauseWarning(left > 0))
		}
	case sample.fresh && s.idle == 0, left > 0 && stood >= time.Second && s.idle != sample.received:
		doing, err := e.readStartupActivity(ctx, r)
		if err != nil {
			return err
		}
		waits = doing.held
		// A replay may wait for the rest of a record, but not again after more has arrived.
		waitsForRest := doing.idle && s.idle <= sample.replayed
		s.stalled = ""
		if stood >= replayStallTimeout && !doing.held && !waitsForRest && !sample.fresh {
			s.stalled = doing.what
		}
		switch {
		case doing.idle && left <= longestRecord:
			s.idle = max(1, sample.received)
		case sample.fresh:
			why = "it is still replaying an unknown amount of local WAL"
		case doing.idle && stood >= replayStuckTimeout:
			why = fmt.Sprintf("PostgreSQL cannot read its WAL from %v on, and would lose the %s after that LSN if it were "+
				"promoted; see the server log", sample.replayed, engine.Bytes(left))
		case !doing.held && stood >= replayStuckTimeout:
			why = fmt.Sprintf("WAL replay has been stalled for %v (%s), with %s of WAL left", stood.Round(time.Second),
				doing.what, engine.Bytes(left))
		}
	}
	if s.idle == sample.received {
		left = 0 // Only part of a record has arrived.
	}
	s.replays.AddSample(sample.replayed, sample.received, clock.Now())
	state.ServeIn = s.replays.EstimateDuration(left)
	s.late.Store(state.ServeIn > maxPromotionDelay)
	if sample.replayed >= s.goal || left == 0 || waits {
		s.goal = sample.received
		s.goalAt = clock.Now()
	}
	state.Warnings = append(state.Warnings, s.stallWarnings()...)
	state.Warnings = append(state.Warnings, backlogWarnings(max(state.ServeIn, clock.Since(s.goalAt)))...)
	if why == "" && s.late.Load() {
		why = fmt.Sprintf("a promotion would take about %v, because %s of WAL are not replayed yet",
			state.ServeIn.Round(time.Second), engine.Bytes(left))
		if sample.paused {
			why += ": " + pausedByHand
		}
	}
	if state.NotPromotable == "" {
		state.NotPromotable = why
	}
	return nil
}

// stallWarnings reports replay that makes no progress.
func (s *replayState) stallWarnings() []engine.Warning {
	if s.stalled == "" {
		return nil
	}
	return []engine.Warning{warning.ReplayStalled.With(
		"replay makes no progress; it "+s.stalled, "check the mirror's disks and its server log")}
}

// backlogWarnings reports a replay backlog that would cause long write downtime.
func backlogWarnings(behind time.Duration) []engine.Warning {
	if behind <= maxSwitchoverDelay {
		return nil
	}
	w := warning.ReplayBehind.If(behind > maxPromotionDelay).Fill(engine.Warning{
		Remedy: "wait until the mirror has caught up",
	})
	limit := maxSwitchoverDelay
	if w.NotReady {
		limit = maxPromotionDelay
	}
	w.Text = fmt.Sprintf("replay is more than %v behind", limit)
	return []engine.Warning{w}
}

const pausedByHand = "replay was paused by hand; run select pg_wal_replay_resume() on this host"

// pauseWarning reports manually paused replay, which is easily forgotten. A backlog would fail a switchover.
func (e *Engine) pauseWarning(backlog bool) engine.Warning {
	return warning.ReplayPaused.If(backlog).Fill(engine.Warning{
		Text:        "replay was paused by hand",
		Remedy:      "unless the pause protects rows that were deleted by mistake, resume replay as root",
		Command:     e.inst.Location("", "").Psql("select pg_wal_replay_resume()"),
		CommandHost: e.inst.HostName(),
	})
}

// startupActivity is the current activity of the startup process.
type startupActivity struct {
	what string
	idle bool // everything is replayed; waiting for more WAL
	held bool // by a wait that a promotion would end
}

func (e *Engine) readStartupActivity(ctx context.Context, r *postmaster.Run) (startupActivity, error) {
	rows, err := e.observeConn.Query(ctx, r, `select coalesce(wait_event_type, ''), coalesce(wait_event, '')
		from pg_stat_get_activity(null) where backend_type = 'startup'`)
	if err != nil || len(rows) == 0 {
		return startupActivity{}, err
	}
	kind := rows[0].Text(0)
	event := rows[0].Text(1)
	d := startupActivity{what: "waits for " + event}
	switch {
	case event == "":
		d.what = "works"
	case event == "RecoveryWalStream", event == "RecoveryRetrieveRetryInterval":
		d.idle = true
	case event == "RecoveryApplyDelay", strings.HasPrefix(event, "RecoveryConflict"),
		kind == "Lock", kind == "BufferPin", kind == "Buffer":
		d.held = true
	}
	return d, nil
}

// resumeReplay resumes manually paused replay on a standby that has lost its primary and lags too much to be promoted,
// so that a forgotten pause cannot cause an outage. With less lag the pause lasts until the promotion, because it may
// protect data that was deleted on the primary.
func (e *Engine) resumeReplay(ctx context.Context, r *postmaster.Run) error {
	if !e.replay.late.Load() {
		return nil
	}
	rows, err := e.actionConn.Query(ctx, r, "select pg_wal_replay_resume() where pg_is_wal_replay_paused()")
	if err == nil && len(rows) > 0 {
		e.log.WarnContext(ctx, "resuming manually paused replay: the primary is gone, and a promotion would take too "+
			"long", slog.Duration("at_most", maxPromotionDelay))
	}
	return err
}
