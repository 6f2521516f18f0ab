//go:build linux

package postgres

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/clock"
)

// With synchronous_commit = remote_apply, in any scope, commits wait until the mirror has replayed them. A mirror that
// flushes WAL but does not replay it then blocks every client while its flush LSN looks healthy. In that case the
// engine reports the replay LSN instead, so the primary releases commits after the mirror timeout and holds them again
// once replay keeps up.

// applyTimeout is how long a mirror may take to report replay. An idle mirror reports with the next change, or after
// wal_receiver_status_interval.
const applyTimeout = 2500 * time.Millisecond

// applyTracker tracks the mirror's replay progress as the primary sees it.
type applyTracker struct {
	run  string
	goal pgwal.LSN // the end of the WAL at the time below
	at   time.Time
	// late means that the mirror takes longer than applyTimeout.
	late bool
	// waited means that commits wait for replay. commits holds when each candidate was first seen. Both are valid only
	// while late is set.
	waited    bool
	commits   map[string]time.Time
	queriedAt time.Time
}

// addSample records the mirror's replay LSN and the end of the primary's WAL.
func (a *applyTracker) addSample(run string, end, replayed pgwal.LSN, at time.Time) {
	took := at.Sub(a.at)
	switch {
	case a.run != run:
		*a = applyTracker{run: run, goal: end, at: at}
	case replayed >= a.goal:
		// A mirror that finally reaches an old goal may still be far behind.
		if a.late = took > applyTimeout; !a.late {
			a.waited, a.commits = false, nil
		}
		a.goal, a.at = end, at
	case took > applyTimeout:
		a.late = true
	}
}

const appliersSQL = `
select 'configured' from pg_file_settings
where name = 'synchronous_commit' and applied and lower(setting) = 'remote_apply'
union all
select 'configured' from pg_db_role_setting, unnest(setconfig) c where lower(c) = 'synchronous_commit=remote_apply'
union all
select pid || ' ' || query_start from pg_stat_get_activity(null) where wait_event = 'SyncRep'`

// appliersInterval is how often waiting commits are listed while the mirror is late.
const appliersInterval = 500 * time.Millisecond

// acknowledgedLSN returns the mirror's flush LSN, or its replay LSN if commits wait for replay.
func (e *Engine) acknowledgedLSN(
	ctx context.Context, r *postmaster.Run, end, flushed, replayed pgwal.LSN,
) (pgwal.LSN, error) {
	a := &e.applied
	a.addSample(r.ID, end, replayed, clock.Now())
	if !a.late {
		return flushed, nil
	}
	if !a.waited && clock.Now().Sub(a.queriedAt) >= appliersInterval {
		a.queriedAt = clock.Now()
		rows, err := e.observeConn.Query(ctx, r, appliersSQL)
		if err != nil {
			return 0, err
		}
		a.recordWaiters(rows, flushed, clock.Now())
	}
	if !a.waited {
		return flushed, nil
	}
	return min(flushed, replayed), nil
}

// recordWaiters records the waiting commits. A commit that keeps waiting after the mirror has flushed the earlier WAL
// must be waiting for replay.
func (a *applyTracker) recordWaiters(who []sqlconn.Row, flushed pgwal.LSN, at time.Time) {
	commits := map[string]time.Time{}
	for _, row := range who {
		name := row.Text(0)
		since, known := a.commits[name]
		if !known {
			since = at
		}
		commits[name] = since
		a.waited = a.waited || name == "configured" || flushed >= a.goal && at.Sub(since) >= time.Second
	}
	a.commits = commits
}

// warnings reports why the primary does not wait for such a mirror.
func (a *applyTracker) warnings(run string) []engine.Warning {
	if a.run != run || !a.late || !a.waited {
		return nil
	}
	return []engine.Warning{warning.RemoteApplyLate.With(
		"synchronous_commit = remote_apply makes commits wait for replay on the mirror, which is stopped or too "+
			"slow: commits do not wait for the mirror until it keeps up",
		"check whether replay on the mirror is paused or blocked by queries")}
}
