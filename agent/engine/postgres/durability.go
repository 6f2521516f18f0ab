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

// serverTrap returns a sentence if the configuration files lower synchronous_commit for all sessions, or "". It asks
// the files because the engine's own sessions set another value.
func serverTrap(ctx context.Context, ask asker) (string, error) {
	value, file, err := commitSettingInFiles(ctx, ask)
	if err != nil || waitsForMirror(value) {
		return "", err
	}
	return lowered(value, "all sessions") + "; set it to on in " + file, nil
}

// commitSettingInFiles returns the last valid synchronous_commit in the files. It ignores the column "applied", which
// is false for every line as soon as one unrelated line has a syntax error.
func commitSettingInFiles(ctx context.Context, ask asker) (value, file string, err error) {
	rows, err := ask(ctx, `select lower(setting), sourcefile from pg_file_settings
		where lower(name) = 'synchronous_commit' and error is null order by seqno desc limit 1`)
	if err != nil || len(rows) == 0 {
		return "on", "", err
	}
	return rows[0].text(0), rows[0].text(1), nil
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

// durabilityWarnings names everything through which a failover or a crash can lose an acknowledged commit. What a
// session sets for itself is not visible to others.
func (e *Engine) durabilityWarnings(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select pg_is_in_recovery(), current_setting('fsync')::bool,
		current_setting('full_page_writes')::bool`)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if !rows[0].true(1) {
		all = append(all, engine.Warning{
			Code: "fsync_off", Severity: engine.SeverityCritical, NotReady: true,
			Remedy: "set it to on and reload the server",
			Text:   "fsync is off, so a crash of this host can lose or corrupt data that it has confirmed",
		})
	}
	if !rows[0].true(2) {
		all = append(all, engine.Warning{
			Code: "full_page_writes_off", Severity: engine.SeverityWarning, Remedy: "set it to on and reload the server",
			Text: "full_page_writes is off, so a crash can leave torn pages on most file systems, and pg_rewind " +
				"refuses this server as its source",
		})
	}
	if rows[0].true(0) {
		return all, nil // Roles and subscriptions are the primary's, and can only be changed there.
	}
	for _, find := range []hostCheck{e.serverCommitWarning, e.subscriptionWarnings, e.roleCommitWarnings} {
		found, err := find(ctx, r, ask)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

const codeNotSynchronous = "commits_not_synchronous"

func (e *Engine) serverCommitWarning(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	value, file, err := commitSettingInFiles(ctx, ask)
	if err != nil {
		return nil, err
	}
	args, err := serverArguments(r)
	if err != nil {
		return nil, err
	}
	w := engine.Warning{Code: codeNotSynchronous, Severity: engine.SeverityCritical, NotReady: true}
	if given := commandLineSetting(args, "synchronous_commit"); given != "" {
		value, w.Remedy = given, "remove it from the server's command line and restart the server"
	} else {
		w.Remedy = "set it to on in " + file + " and reload the server"
	}
	if waitsForMirror(value) {
		return nil, nil
	}
	w.Text = lowered(value, "all sessions")
	return []engine.Warning{w}, nil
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
