//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// clientSessionsSQL counts a session as busy if its state is not tracked.
const clientSessionsSQL = `select pid, state is distinct from 'idle',
		coalesce((extract(epoch from clock_timestamp() - xact_start) * 1000)::bigint, 0), usename, application_name
	from pg_stat_activity where backend_type = 'client backend' and not starts_with(application_name, $1)`

// ListSessions implements [engine.SessionLister].
func (e *Engine) ListSessions(ctx context.Context) ([]engine.ClientSession, error) {
	r, err := e.currentRun()
	if err != nil || r == nil {
		return nil, errors.Join(err, errors.New("the server is not running"))
	}
	ctx, cancel := context.WithTimeout(ctx, listBackendsTimeout)
	defer cancel()
	rows, err := e.actionConn.Query(ctx, r, clientSessionsSQL, sqlconn.AgentName)
	if err != nil {
		return nil, err
	}
	var sessions []engine.ClientSession
	for _, row := range rows {
		age, err := time.ParseDuration(row.Text(2) + "ms")
		if err != nil {
			return nil, err
		}
		sessions = append(sessions, engine.ClientSession{
			ID: row.Text(0), Busy: row.Bool(1), Age: age,
			Name: fmt.Sprintf("pid %s (user %q, application %q)", row.Text(0), row.Text(3), row.Text(4)),
		})
	}
	return sessions, nil
}

// closeIdleSQL terminates the idle client sessions. It returns the time, the number of busy sessions, and whether a
// transaction is open that began in the second before $2. An older one is unlikely to finish soon, and waiting for
// newer ones would never end with a client that is never idle.
const closeIdleSQL = `select to_json(clock_timestamp()) #>> '{}',
		count(*) filter (where state is distinct from 'idle'),
		bool_or(coalesce(nullif($2, '')::timestamptz, clock_timestamp()) - xact_start between '0' and '1s'),
		count(case when state = 'idle' then pg_terminate_backend(pid) end)
	from pg_stat_activity where backend_type = 'client backend' and not starts_with(application_name, $1)`

const closeIdleInterval = 2 * time.Millisecond

// FinishTransactions begins a smart shutdown, which refuses new connections, and closes each session once it is idle.
// It returns how many are still busy after at most timeout. It may be called only at the end of a successful
// [engine.Peer.BeforeStop], because a shutdown cannot be undone.
func (e *Engine) FinishTransactions(ctx context.Context, timeout time.Duration) (busy int, err error) {
	r, err := e.currentRun()
	if err != nil || r == nil {
		return 0, errors.Join(err, errors.New("the server is not running"))
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+listBackendsTimeout)
	defer cancel()
	r.Asked.Store(true)
	e.closeOwnSessions(ctx, e.actionConn)
	if err := r.Send(unix.SIGTERM); err != nil {
		return 0, err
	}
	var first string // the server's time at the first query
	for began := clock.Now(); ; {
		rows, err := e.actionConn.Query(ctx, r, closeIdleSQL, sqlconn.AgentName, first)
		if err != nil {
			return 0, err
		}
		if !rows[0].Bool(2) || clock.Since(began) >= timeout {
			return strconv.Atoi(rows[0].Text(1))
		}
		first = cmp.Or(first, rows[0].Text(0))
		if err := clock.Sleep(ctx, closeIdleInterval); err != nil {
			return 0, err
		}
	}
}
