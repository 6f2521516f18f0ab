//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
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
