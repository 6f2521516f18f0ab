//go:build linux

package postgres

import (
	"cmp"
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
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
	// waited means that commits wait for replay. commits holds the candidates. Both are valid only while late is set.
	waited    bool
	commits   map[string]pendingCommit
	queriedAt time.Time
}

// pendingCommit is a commit that was seen waiting for the mirror.
type pendingCommit struct {
	end       pgwal.LSN // the end of the WAL when it was first seen, so at or after its commit record
	flushedAt time.Time // when the mirror was first seen to have flushed that; zero: not yet
}

// wakeUpTimeout is how long a backend may take to notice that its wait is over.
const wakeUpTimeout = time.Second

// addSample records the mirror's replay LSN and the end of the primary's WAL.
func (a *applyTracker) addSample(run string, end, replayed pgwal.LSN, at time.Time) {
	took := at.Sub(a.at)
	switch {
	case a.run != run:
		*a = applyTracker{run: run, goal: end, at: at}
	case replayed >= a.goal:
		// A mirror that finally reaches an old goal may still be far behind.
		a.late = took > applyTimeout
		if !a.late {
			a.waited = false
			a.commits = nil
		}
		a.goal = end
		a.at = at
	case took > applyTimeout:
		a.late = true
	}
}

// appliersSQL lists the settings that ask for remote_apply, and the waiting commits with the end of the WAL. The
// transaction ID tells the commits of one procedure call apart. While the mirror is still catching up after a
// connection, it ends no wait whatever it has flushed, so a wait then proves nothing.
const appliersSQL = `
select 'configured', null::pg_lsn from pg_file_settings
where name = 'synchronous_commit' and applied and lower(setting) = 'remote_apply'
union all
select 'configured', null from pg_db_role_setting, unnest(setconfig) c
where lower(c) = 'synchronous_commit=remote_apply'
union all
select concat_ws(' ', pid, backend_xid, query_start), pg_current_wal_flush_lsn() from pg_stat_get_activity(null)
where wait_event = 'SyncRep'
	and exists (select from pg_stat_get_wal_senders() where state = 'streaming' and sync_priority > 0)`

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
		if err := a.recordWaiters(rows, flushed, a.queriedAt); err != nil {
			return 0, err
		}
	}
	if !a.waited {
		return flushed, nil
	}
	return min(flushed, replayed), nil
}

// recordWaiters records the rows of appliersSQL. A commit that keeps waiting after the mirror has flushed it must be
// waiting for replay. flushed and at must be from before the query.
func (a *applyTracker) recordWaiters(rows []sqlconn.Row, flushed pgwal.LSN, at time.Time) (err error) {
	commits := map[string]pendingCommit{}
	for _, row := range rows {
		name := row.Text(0)
		if name == "configured" {
			a.waited = true
			return nil
		}
		c, known := a.commits[name]
		if !known {
			c.end, err = pgwal.ParseLSN(row.Text(1))
			if err != nil {
				return err
			}
		}
		if flushed >= c.end {
			c.flushedAt = cmp.Or(c.flushedAt, at)
			a.waited = a.waited || at.Sub(c.flushedAt) >= wakeUpTimeout
		}
		commits[name] = c
	}
	a.commits = commits
	return nil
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
