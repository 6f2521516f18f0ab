//go:build linux

package checks

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// waitsForMirror reports whether a value of synchronous_commit makes a commit wait for the mirror's disk.
func waitsForMirror(value string) bool {
	return slices.Contains([]string{"on", "true", "yes", "1", "remote_apply"}, strings.ToLower(value))
}

// LoweredText explains the effect of a lowered synchronous_commit.
func LoweredText(value, scope string) string {
	return fmt.Sprintf("synchronous_commit is %s for %s, so commits are acknowledged before the mirror has them on disk",
		value, scope)
}

// ServerDurabilityWarnings names the server-wide settings through which a failover or a crash can lose an acknowledged
// commit. ask must be a session that inherits synchronous_commit.
func ServerDurabilityWarnings(
	ctx context.Context, ask sqlconn.QueryFunc, files ConfigRows, primary bool,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select current_setting('fsync')::bool, current_setting('full_page_writes')::bool`)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if !rows[0].Bool(0) {
		all = append(all, warning.FsyncOff.With(
			"fsync is off, so a crash of this host can lose or corrupt data that it has confirmed",
			"set it to on and reload the server"))
	}
	if !rows[0].Bool(1) {
		all = append(all, warning.FullPageWritesOff.With(
			"full_page_writes is off, so a crash can leave torn pages on most file systems, and pg_rewind "+
				"refuses this server as its source", "set it to on and reload the server"))
	}
	value, remedy, err := LoweredForAll(ctx, ask, files)
	if value != "" {
		// A mirror would still take over with every commit, but the pair could not arm again.
		all = append(all, warning.CommitsNotSynchronous.If(primary).With(LoweredText(value, "all sessions"), remedy))
	}
	return all, err
}

// LoweredForAll returns the server-wide synchronous_commit if it does not wait for the mirror, and otherwise "". Both
// the value in force and that in the files count: they differ until the server has been reloaded.
func LoweredForAll(ctx context.Context, ask sqlconn.QueryFunc, files ConfigRows) (value, remedy string, err error) {
	if s := files.Last("synchronous_commit"); s.Name != "" && !waitsForMirror(s.Value) {
		return strings.ToLower(s.Value), "set it to on in " + s.File + " and reload the server", nil
	}
	rows, err := ask(ctx, "select current_setting('synchronous_commit')")
	if err != nil || waitsForMirror(rows[0].Text(0)) {
		return "", "", err
	}
	// pg_settings is too expensive to read in every round. Values of a role or database have their own warning.
	rows, err = ask(ctx, `select setting, source = 'command line' from pg_settings
		where name = 'synchronous_commit' and source in ('configuration file', 'command line')`)
	switch {
	case err != nil || len(rows) == 0 || waitsForMirror(rows[0].Text(0)):
		return "", "", err
	case rows[0].Bool(1):
		return rows[0].Text(0), "remove it from the server's command line and restart the server", nil
	}
	return rows[0].Text(0), "reload the server, which still runs with an earlier value", nil
}

// DurabilityWarnings names the subscriptions, roles and databases for which the user has lowered synchronous_commit.
// What a session sets for itself is not visible to others.
func (ch *Checker) DurabilityWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	subscriptions, err := ListSubscriptions(ctx, ask)
	if err != nil {
		return nil, err
	}
	subscriptions = slices.DeleteFunc(subscriptions, Subscription.HasDefault)
	roles, err := ch.RoleCommitWarnings(ctx, r, ask)
	return append(ch.SubscriptionWarnings(subscriptions), roles...), err
}

// RoleCommitWarnings reports roles and databases that lower synchronous_commit.
func (ch *Checker) RoleCommitWarnings(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select coalesce(quote_ident(r.rolname), ''), coalesce(quote_ident(d.datname), ''),
			lower(substr(c, strpos(c, '=') + 1))
		from pg_db_role_setting s
		cross join unnest(s.setconfig) c
		left join pg_roles r on r.oid = s.setrole
		left join pg_database d on d.oid = s.setdatabase
		where lower(split_part(c, '=', 1)) = 'synchronous_commit'
		order by 1, 2`)
	var all []engine.Warning
	for _, row := range rows {
		if waitsForMirror(row.Text(2)) {
			continue
		}
		scope, alter := settingScope(row.Text(0), row.Text(1))
		all = append(all, warning.CommitsNotSynchronous.Fill(engine.Warning{
			Text:        LoweredText(row.Text(2), scope),
			Command:     ch.Location("", "").Psql(alter + " RESET synchronous_commit"),
			CommandHost: ch.HostName(),
		}))
	}
	return LimitWarnings(all, "roles or databases have synchronous_commit below on; see pg_db_role_setting"), err
}

// settingScope describes a row of pg_db_role_setting and returns the start of the statement that changes it.
func settingScope(role, database string) (scope, alter string) {
	switch {
	case role == "" && database == "":
		return "all roles", "ALTER ROLE ALL"
	case role == "":
		return "database " + database, "ALTER DATABASE " + database
	case database == "":
		return "role " + role, "ALTER ROLE " + role
	default:
		return "role " + role + " in database " + database, "ALTER ROLE " + role + " IN DATABASE " + database
	}
}
