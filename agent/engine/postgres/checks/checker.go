//go:build linux

package checks

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// Checker runs read-only checks on an instance.
type Checker struct{ *instance.Instance }

// ConnectionWarnings reports that no connections are left for ordinary clients.
func ConnectionWarnings(ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select used, most, used >= most, own >= most from
		(select count(*) as used, count(*) filter (where application_name = $1) as own
			from pg_stat_activity where backend_type = 'client backend') a,
		(select current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
			- coalesce(current_setting('reserved_connections', true)::int, 0) as most) b`, sqlconn.AgentName)
	if err != nil || !rows[0].Bool(2) {
		return nil, err
	}
	// Clients come and go, but the agent's own sessions stay.
	return []engine.Warning{warning.ConnectionsExhausted.If(rows[0].Bool(3)).With(
		fmt.Sprintf("%s of %s client connections are in use; more are refused",
			rows[0].Text(0), rows[0].Text(1)),
		"close idle connections, raise max_connections, or lower superuser_reserved_connections")}, nil
}

// MaxWarningsOfKind is how many objects of one kind get a warning of their own.
const MaxWarningsOfKind = 5

// LimitWarnings replaces the end of a long list of one kind with a count, followed by rest.
func LimitWarnings(all []engine.Warning, rest string) []engine.Warning {
	if len(all) <= MaxWarningsOfKind {
		return all
	}
	next := all[MaxWarningsOfKind]
	return append(all[:MaxWarningsOfKind], engine.Warning{
		Code: next.Code, Severity: next.Severity, Text: fmt.Sprintf("%d more %s", len(all)-MaxWarningsOfKind, rest),
	})
}
