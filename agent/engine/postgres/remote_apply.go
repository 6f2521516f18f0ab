//go:build linux

package postgres

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// With synchronous_commit = remote_apply, for all, for a role, a database or a session, commits wait until the
// mirror's readers can see them. A mirror that has everything on disk and applies nothing then holds up every
// client, and no look at what it has on disk tells. So where commits wait for it, such a mirror counts as one that
// confirms only what it has applied: the primary goes on alone after the mirror's time-out, and waits for it again
// when it keeps up.

// applyTimeout is how long a mirror may take to say that it has applied what it has. In quiet times it says so
// with the next change, or after wal_receiver_status_interval.
const applyTimeout = 2500 * time.Millisecond

// applyTracker is what a primary's looks have seen of how its mirror applies.
type applyTracker struct {
	run  string
	goal pgwal.LSN // an end of the log, and when it was there
	at   time.Time
	// late says that the mirror takes longer than applyTimeout.
	late bool
	// waited says that commits wait for it; since when each does that may be one. Both are only known while late.
	waited  bool
	commits map[string]time.Time
	asked   time.Time
}

// addSample takes a look in: how far the mirror has applied a log that ends at end.
func (a *applyTracker) addSample(run string, end, replayed pgwal.LSN, at time.Time) {
	took := at.Sub(a.at)
	switch {
	case a.run != run:
		*a = applyTracker{run: run, goal: end, at: at}
	case replayed >= a.goal:
		// One that has come to an old goal at last may still be far behind.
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

// appliersInterval is how often a primary with a late mirror is asked who waits for it.
const appliersInterval = 500 * time.Millisecond

// acknowledgedLSN is how far the mirror has confirmed commits: what it has on disk, or what it has applied where that
// is what commits wait for.
func (e *Engine) acknowledgedLSN(
	ctx context.Context, r *postmaster.Run, end, flushed, replayed pgwal.LSN,
) (pgwal.LSN, error) {
	a := &e.applied
	a.addSample(r.ID, end, replayed, clock.Now())
	if !a.late {
		return flushed, nil
	}
	if !a.waited && clock.Now().Sub(a.asked) >= appliersInterval {
		a.asked = clock.Now()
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

// recordWaiters takes in who waits. A commit that has waited for long, while the mirror had all of the log on disk that
// there was before, waits for more than the disk.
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
	return []engine.Warning{{
		Code: "remote_apply_late", Severity: engine.SeverityWarning,
		Text: "synchronous_commit = remote_apply lets commits wait until the mirror has applied them, and it applies " +
			"nothing or too late: commits do not wait for it until it keeps up",
		Remedy: "check on the mirror whether replay is paused or readers hold it up",
	}}
}
