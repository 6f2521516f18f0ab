//go:build linux

package postgres

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A promotion completes only after all received WAL is replayed. A query on the standby can block replay for 30 s, or
// forever with max_standby_streaming_delay = -1. Neither the promotion nor a reload interrupts that wait. The engine
// therefore terminates the conflicting sessions, as PostgreSQL eventually would.

// blockersSQL terminates the sessions that block replay. pg_locks identifies lock holders. Snapshot and buffer pin
// conflicts cannot be attributed from outside, but the oldest snapshot surely conflicts, so the $1 oldest sessions are
// terminated. The query uses functions because views would wait for catalog locks. A promotion also waits for the slot
// sync worker, which in some releases keeps waiting for a lost primary.
const blockersSQL = `
with activity as materialized (
	select * from pg_stat_get_activity(null)
), startup as (
	select pid, wait_event_type, wait_event from activity where backend_type = 'startup'
		and (wait_event_type in ('Lock', 'BufferPin', 'Buffer') or wait_event like 'RecoveryConflict%')
), lockers as (
	select held.pid from startup s, pg_lock_status() wanted, pg_lock_status() held
	where s.wait_event_type = 'Lock' and wanted.pid = s.pid and not wanted.granted and wanted.locktype = 'relation'
		and held.granted and held.pid <> s.pid and held.locktype = 'relation'
		and held.database = wanted.database and held.relation = wanted.relation
), readers as (
	select a.pid from startup s, activity a
	where s.wait_event_type <> 'Lock' and a.backend_xmin is not null and a.backend_type <> 'walsender' and a.pid <> s.pid
		and a.pid <> pg_backend_pid()
	order by age(a.backend_xmin) desc, a.xact_start limit $1::int
), blockers as (
	select s.*, b.pid as blocker from startup s, (select pid from lockers union select pid from readers) b
	union all
	select s.pid, s.wait_event_type, s.wait_event, a.pid from activity s, activity a
	where s.wait_event = 'ReplicationSlotsyncShutdown' and a.backend_type = 'slotsync worker'
)
select s.pid, s.wait_event, a.pid, a.application_name, pg_terminate_backend(a.pid)
from blockers s, activity a where a.pid = s.blocker and a.pid <> pg_backend_pid()`

// blockersDelay delays the first check: most promotions finish sooner, and another session would slow them.
const blockersDelay = 150 * time.Millisecond

// blockersInterval is the time between checks for blocking sessions.
const blockersInterval = 10 * time.Millisecond

// blockerExitTimeout bounds the wait for a terminated session before the next one is terminated too.
const blockerExitTimeout = 500 * time.Millisecond

// watchBlockers terminates sessions that block replay until the returned function is called.
func (e *Engine) watchBlockers(ctx context.Context, r *postmaster.Run) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ask := instance.NewSession(e.inst)
	ask.LockTimeout = instance.PollLockTimeout
	var clearing sync.WaitGroup
	clearing.Go(func() {
		if clock.Sleep(ctx, blockersDelay) != nil {
			return
		}
		// Double the count after each round, to reach the blocking session quickly among many.
		for most := 1; ctx.Err() == nil; {
			ended, err := e.terminateBlockers(ctx, r, ask, most)
			if errors.Is(err, sqlconn.ErrLocked) {
				err = e.terminateAllClients(ctx)
			}
			switch {
			case ended > 0:
				most *= 2
			case err == nil:
				most = 1
			case ctx.Err() == nil && !errors.Is(err, sqlconn.ErrNotReady):
				e.log.WarnContext(ctx, "could not check for sessions that block WAL replay", slog.Any("error", err))
			}
			_ = clock.Sleep(ctx, blockersInterval)
		}
	})
	return func() {
		cancel()
		clearing.Wait()
		ask.Close(ctx)
	}
}

// terminateBlockers terminates the sessions that block replay now and returns their number.
func (e *Engine) terminateBlockers(
	ctx context.Context, r *postmaster.Run, ask *instance.Session, most int,
) (int, error) {
	rows, err := ask.Query(ctx, r, blockersSQL, strconv.Itoa(most))
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	var all []process.Process
	for _, row := range rows {
		e.log.WarnContext(ctx, "terminated a client session that blocked WAL replay during a promotion",
			slog.String("held_up_by", row.Text(1)), slog.String("pid", row.Text(2)), slog.String("application", row.Text(3)))
		if p, err := processOf(row.Text(2)); err == nil {
			all = append(all, p)
		}
	}
	if err := process.AwaitExit(all, blockerExitTimeout); err != nil {
		return len(rows), err
	}
	// After a long wait the startup process rechecks only once a second. A signal wakes it.
	startup, err := processOf(rows[0].Text(0))
	if err != nil {
		return len(rows), nil //nolint:nilerr // It has come to its end.
	}
	return len(rows), startup.Signal(unix.SIGHUP)
}

// terminateAllClients stands in for terminateBlockers behind a catalog lock, where no query can tell sessions apart.
func (e *Engine) terminateAllClients(ctx context.Context) error {
	clients, err := postmaster.ListReplayBlockers(e.cfg.DataDir)
	if err != nil || len(clients) == 0 {
		return err
	}
	e.log.WarnContext(ctx, "terminating all client sessions, because one blocks WAL replay during a promotion",
		slog.Int("sessions", len(clients)))
	for _, p := range clients {
		_ = p.Signal(unix.SIGTERM) // It may have exited. If not, the next round finds it again.
	}
	return process.AwaitExit(clients, blockerExitTimeout)
}

// processOf returns the process for a PID from a query result.
func processOf(pid string) (process.Process, error) {
	n, err := strconv.Atoi(pid)
	if err != nil {
		return process.Process{}, err
	}
	return process.Read(n)
}
