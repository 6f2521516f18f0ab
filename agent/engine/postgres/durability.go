//go:build linux

package postgres

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// waitsForMirror reports whether a value of synchronous_commit makes a commit wait for the mirror's disk.
func waitsForMirror(value string) bool {
	return slices.Contains([]string{"on", "true", "yes", "1", "remote_apply"}, strings.ToLower(value))
}

func serverArguments(r *run) ([]string, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(r.PID) + "/cmdline")
	if err != nil {
		return nil, fmt.Errorf("read the server's command line: %w", err)
	}
	return strings.Split(string(text), "\x00"), nil
}

// commandLineSetting returns the value that a server's arguments give a setting, or "".
func commandLineSetting(args []string, name string) (value string) {
	for _, arg := range args {
		key, v, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "--"), "-c"), "=")
		if ok && strings.EqualFold(strings.ReplaceAll(key, "-", "_"), name) {
			value = v
		}
	}
	return value
}

func lowered(value, scope string) string {
	return fmt.Sprintf("synchronous_commit is %s for %s, so commits are acknowledged before the mirror has them on disk",
		value, scope)
}

const codeNotSynchronous = "commits_not_synchronous"

// serverDurabilityWarnings names the server-wide settings through which a failover or a crash can lose an acknowledged
// commit. ask must be a session that inherits synchronous_commit.
func serverDurabilityWarnings(
	ctx context.Context, ask asker, files configRows, primary bool,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select current_setting('fsync')::bool, current_setting('full_page_writes')::bool`)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if !rows[0].true(0) {
		all = append(all, engine.Warning{
			Code: "fsync_off", Severity: engine.SeverityCritical, NotReady: true,
			Remedy: "set it to on and reload the server",
			Text:   "fsync is off, so a crash of this host can lose or corrupt data that it has confirmed",
		})
	}
	if !rows[0].true(1) {
		all = append(all, engine.Warning{
			Code: "full_page_writes_off", Severity: engine.SeverityWarning, Remedy: "set it to on and reload the server",
			Text: "full_page_writes is off, so a crash can leave torn pages on most file systems, and pg_rewind " +
				"refuses this server as its source",
		})
	}
	value, remedy, err := loweredForAll(ctx, ask, files)
	if value != "" {
		// A mirror would still take over with every commit, but the pair could not arm again.
		all = append(all, engine.Warning{
			Code: codeNotSynchronous, Severity: engine.SeverityCritical, NotReady: primary,
			Text: lowered(value, "all sessions"), Remedy: remedy,
		})
	}
	return all, err
}

// loweredForAll returns the server-wide synchronous_commit if it does not wait for the mirror, and otherwise "". Both
// the value in force and that in the files count: they differ until the server has been reloaded.
func loweredForAll(ctx context.Context, ask asker, files configRows) (value, remedy string, err error) {
	if s := files.last("synchronous_commit"); s.name != "" && !waitsForMirror(s.value) {
		return strings.ToLower(s.value), "set it to on in " + s.file + " and reload the server", nil
	}
	rows, err := ask(ctx, "select current_setting('synchronous_commit')")
	if err != nil || waitsForMirror(rows[0].text(0)) {
		return "", "", err
	}
	// pg_settings is too expensive to read in every round. Values of a role or database have their own warning.
	rows, err = ask(ctx, `select setting, source = 'command line' from pg_settings
		where name = 'synchronous_commit' and source in ('configuration file', 'command line')`)
	switch {
	case err != nil || len(rows) == 0 || waitsForMirror(rows[0].text(0)):
		return "", "", err
	case rows[0].true(1):
		return rows[0].text(0), "remove it from the server's command line and restart the server", nil
	}
	return rows[0].text(0), "reload the server, which still runs with an earlier value", nil
}

// durabilityWarnings names the subscriptions, roles and databases whose commits do not wait for the mirror. What a
// session sets for itself is not visible to others.
func (e *Engine) durabilityWarnings(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	rows, err := ask(ctx, "select pg_is_in_recovery()")
	if err != nil || rows[0].true(0) {
		return nil, err // They are the primary's, and can only be changed there.
	}
	subscriptions, err := e.subscriptionWarnings(ctx, r, ask)
	if err != nil {
		return nil, err
	}
	roles, err := e.roleCommitWarnings(ctx, r, ask)
	return append(subscriptions, roles...), err
}

// subscriptionWarnings covers all databases: pg_subscription is a shared catalog. An apply worker overrides the
// server's synchronous_commit with the subscription's, which is off by default. It then confirms rows to the publisher
// once they are on the local disk, and the publisher never sends them again.
func (e *Engine) subscriptionWarnings(ctx context.Context, _ *run, ask asker) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select quote_ident(s.subname), d.datname, s.subsynccommit
		from pg_subscription s join pg_database d on d.oid = s.subdbid where s.subenabled order by 2, 1`)
	var all []engine.Warning
	for _, row := range rows {
		name, database, value := row.text(0), row.text(1), row.text(2)
		if waitsForMirror(value) {
			continue
		}
		all = append(all, engine.Warning{
			Code: "subscription_not_synchronous", Severity: engine.SeverityCritical,
			Text: fmt.Sprintf("subscription %s in database %s has synchronous_commit = %s, so it confirms rows to its "+
				"publisher before the mirror has them, and a failover loses these rows permanently", name, database, value),
			Command:     e.place("", "").psqlIn(database, "ALTER SUBSCRIPTION "+name+" SET (synchronous_commit = on)"),
			CommandHost: e.hostName(),
		})
	}
	return limitWarnings(all, "subscriptions have synchronous_commit below on; see pg_subscription"), err
}

func (e *Engine) roleCommitWarnings(ctx context.Context, _ *run, ask asker) ([]engine.Warning, error) {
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
		if waitsForMirror(row.text(2)) {
			continue
		}
		scope, alter := settingScope(row.text(0), row.text(1))
		all = append(all, engine.Warning{
			Code: codeNotSynchronous, Severity: engine.SeverityCritical, Text: lowered(row.text(2), scope),
			Command: e.place("", "").psql(alter + " RESET synchronous_commit"), CommandHost: e.hostName(),
		})
	}
	return limitWarnings(all, "roles or databases have synchronous_commit below on; see pg_db_role_setting"), err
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
