//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/internal/clock"
)

// Settings for both hosts are set by ALTER SYSTEM: PostgreSQL itself checks them, they count before what stands in
// postgresql.conf, they come along in a clone, and they stay when the pair is removed.

// sharedFile remembers what was set so, with the value of ALTER SYSTEM that it replaced. It comes along in a clone, as
// the settings do.
const sharedFile = agentDir + "/shared.json"

// sharing takes on what an operator set for both hosts.
type sharing struct {
	engine  *Engine
	session *session
	last    uint64 // revision after which the configuration was read anew
}

var _ engine.Sharer = (*Engine)(nil)

// Sharing is for one goroutine of the agent.
func (e *Engine) Sharing() engine.Sharing { return &sharing{engine: e, session: newSession(e)} }

// Close drops the connection.
func (s *sharing) Close() {
	//nolint:forbidigo // An interface without a context; the connection is given 100 ms to say goodbye.
	s.session.close(context.Background())
}

// asks is one statement in the run that was there when the work began.
type asks func(sql string, args ...string) ([]values, error)

// Apply makes the server's own configuration say what is shared, and nothing that would lead a copy elsewhere. It is
// called only while the instance is in a pair.
func (s *sharing) Apply(ctx context.Context, want *engine.Shared) (state engine.SharedState, err error) {
	r, err := s.engine.server()
	if err == nil && r == nil {
		err = errors.New("the server does not run")
		if want != nil {
			err = errors.Join(err, s.takeBack(ctx, *want))
		}
	}
	if err != nil {
		return state, fmt.Errorf("apply the pair's settings: %w", err)
	}
	ask := func(sql string, args ...string) ([]values, error) { return s.session.query(ctx, r, sql, args...) }
	if err = s.engine.resetRecovery(ctx, r, ask); err != nil {
		return state, fmt.Errorf("reset recovery settings: %w", err)
	}
	if want != nil {
		if state.Refused, err = s.take(ctx, ask, *want); err != nil {
			return state, fmt.Errorf("apply the pair's settings: %w", err)
		}
		if len(state.Refused) == 0 {
			state.WithoutEffect, err = withoutEffect(ask, *want)
		}
	}
	if err == nil {
		state.RestartPending, err = column(ask("select name from pg_settings where pending_restart order by name"))
		// Of the agent's own the next start decides, whatever the files say.
		state.RestartPending = slices.DeleteFunc(state.RestartPending, func(name string) bool {
			return slices.Contains(managedSettings(), name)
		})
	}
	if err == nil && len(state.RestartPending) > 0 { // Seldom: it runs a program and reads every configuration file.
		var raised []setting
		raised, err = s.engine.raisedSettings(ctx)
		state.RestartPending = slices.DeleteFunc(state.RestartPending, func(name string) bool {
			return slices.ContainsFunc(raised, func(s setting) bool { return s.name == name })
		})
	}
	if err != nil {
		return state, fmt.Errorf("read the settings in effect: %w", err)
	}
	return state, nil
}

// take changes what differs. Either all of it is in the server's files afterwards, or what was there before.
func (s *sharing) take(ctx context.Context, ask asks, want engine.Shared) (refused []string, err error) {
	if refused, err = s.refusedSettings(ask, want.Settings); err != nil || len(refused) > 0 {
		return refused, err
	}
	for _, rule := range want.Logins {
		if why := refusedLogin(rule); why != "" {
			refused = append(refused, fmt.Sprintf("pg_hba.conf rule %q: %s", rule, why))
		}
	}
	if len(refused) > 0 {
		return refused, nil
	}
	if err := s.leaveFormer(ask, want.Pair); err != nil {
		return nil, err
	}
	undo, changed, why, err := s.takeSettings(ask, want.Settings)
	if err == nil && why == "" {
		var more bool
		more, why, err = s.takeLogins(ask, want.Logins)
		changed = changed || more
	}
	if err != nil || why != "" {
		if failed := undo(); failed != nil {
			err = errors.Join(err, fmt.Errorf("roll back the earlier settings: %w", failed))
		}
		if err != nil {
			return nil, err
		}
		return []string{why}, nil
	}
	if changed || s.last != want.Revision {
		if err := reloadAndWait(ctx, ask); err != nil {
			return nil, err
		}
		s.last = want.Revision
	}
	return nil, nil
}

// takeSettings says why the server refuses one of them, and how to go back.
func (s *sharing) takeSettings(ask asks, want []engine.Setting) (
	undo func() error, changed bool, why string, err error,
) {
	undo = func() error { return nil }
	there, err := alteredSettings(ask)
	if err != nil {
		return undo, false, "", err
	}
	mine, err := s.remembered()
	if err != nil {
		return undo, false, "", err
	}
	next := map[string]*string{}
	target := map[string]*string{} // nil: as postgresql.conf has it
	for _, one := range want {
		name := strings.ToLower(one.Name) // to PostgreSQL it is the same
		target[name], next[name] = &one.Value, there[name]
		if former, known := mine[name]; known {
			next[name] = former
		}
	}
	for name, former := range mine {
		if _, still := target[name]; !still {
			target[name] = former
		}
	}
	var done []string
	undo = func() error {
		var failed error
		for _, name := range done {
			_, err := ask(alterSystem(name, there[name]))
			failed = errors.Join(failed, err)
		}
		return errors.Join(failed, s.remember(mine))
	}
	for _, name := range slices.Sorted(maps.Keys(target)) {
		if sameValue(name, target[name], there[name]) {
			continue
		}
		if _, err := ask(alterSystem(name, target[name])); err != nil {
			if said := refusal(err); said != "" {
				return undo, true, fmt.Sprintf("%s: PostgreSQL says: %s", name, said), nil
			}
			return undo, true, "", err
		}
		done = append(done, name)
	}
	if !maps.EqualFunc(mine, next, func(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }) {
		err = s.remember(next)
	}
	return undo, len(done) > 0, "", err
}

// refusal is what the server says against a statement; empty if it is something else that went wrong.
func refusal(err error) string {
	said, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || said.Severity != "ERROR" {
		return ""
	}
	texts := slices.DeleteFunc([]string{said.Message, said.Detail, said.Hint}, func(s string) bool { return s == "" })
	return strings.Join(texts, "; ")
}

// alterSystem sets a value for all sessions; nil gives it back to the administrator's files. Of a list PostgreSQL
// wants the elements one by one: one text would be one name with commas in it.
func alterSystem(name string, value *string) string {
	// An empty list of libraries would be stored as one library without a name, with which the server does not start.
	if value == nil || name == preloadSetting && len(listElements(*value)) == 0 {
		return "alter system reset " + settingName(name)
	}
	parts := []string{*value}
	if elements := listElements(*value); listSetting(name) && len(elements) > 0 {
		parts = elements
	}
	for i, part := range parts {
		parts[i] = valueLiteral(part)
	}
	return "alter system set " + settingName(name) + " to " + strings.Join(parts, ", ")
}

// settingName quotes each part of a name, which an extension's has two of.
func settingName(name string) string {
	parts := strings.Split(name, ".")
	for i := range parts {
		parts[i] = quoteName(parts[i])
	}
	return strings.Join(parts, ".")
}

// valueLiteral is a text in a statement, also where the administrator has turned standard_conforming_strings off.
func valueLiteral(text string) string { return "E" + literal(strings.ReplaceAll(text, `\`, `\\`)) }

// alteredSettings is what ALTER SYSTEM has set, as the file says now.
func alteredSettings(ask asks) (map[string]*string, error) {
	rows, err := ask("select name, setting from pg_file_settings where sourcefile like '%/" + autoConf +
		"' and name is not null order by seqno")
	there := map[string]*string{}
	for _, row := range rows {
		value := row.text(1)
		there[strings.ToLower(row.text(0))] = &value
	}
	return there, err
}

// remembered are the settings that were set for both hosts, with what ALTER SYSTEM had set before.
func (s *sharing) remembered() (map[string]*string, error) {
	files, err := owner.Open(s.engine.cfg.DataDir, s.engine.user)
	if err != nil {
		return nil, err
	}
	defer files.Close()
	mine := map[string]*string{}
	text, err := files.Root.ReadFile(sharedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return mine, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &mine)
	}
	if err != nil {
		return nil, fmt.Errorf("read which settings are those of both hosts: %w", err)
	}
	return mine, nil
}

func (s *sharing) remember(mine map[string]*string) error {
	files, err := owner.Open(s.engine.cfg.DataDir, s.engine.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if len(mine) == 0 {
		return files.Remove(sharedFile)
	}
	text, err := json.Marshal(mine)
	if err != nil {
		return fmt.Errorf("write which settings are those of both hosts: %w", err)
	}
	if err := files.Mkdir(agentDir); err != nil {
		return err
	}
	return files.Write(sharedFile, append(text, '\n'), 0o600, true)
}

// reloadTime is how long a busy server may take to read its configuration anew.
const reloadTime = 5 * time.Second

// reloadAndWait returns when the session that asks has read the new configuration: only then it tells what is in force.
func reloadAndWait(ctx context.Context, ask asks) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	before, err := column(ask("select pg_conf_load_time()::text from (select pg_reload_conf() offset 0) r"))
	if err != nil {
		return fmt.Errorf("reload the configuration: %w", err)
	}
	for {
		now, err := column(ask("select pg_conf_load_time()::text"))
		if err != nil || !slices.Equal(now, before) {
			return err
		}
		if clock.Sleep(ctx, 10*time.Millisecond) != nil {
			return fmt.Errorf("reload the configuration: the server has not done so within %v", reloadTime)
		}
	}
}

func column(rows []values, err error) (list []string, _ error) {
	for _, row := range rows {
		list = append(list, row.text(0))
	}
	return list, err
}

// withoutEffect names what was set for both hosts while something else counts.
func withoutEffect(ask asks, want engine.Shared) ([]string, error) {
	var list []string
	rows, err := ask(`select name, current_setting(name), source from pg_settings
		where not pending_restart and source not in ('global', 'database', 'user', 'database user', 'client', 'session')
			and coalesce(sourcefile, '') not like '%/` + autoConf + `'`)
	if err != nil {
		return nil, err
	}
	named := func(name string) bool {
		return slices.ContainsFunc(want.Settings, func(s engine.Setting) bool { return strings.EqualFold(s.Name, name) })
	}
	for _, row := range rows {
		if named(row.text(0)) {
			list = append(list, fmt.Sprintf("%s is %s in this run of the server, by its %s", row.text(0), row.text(1),
				row.text(2)))
		}
	}
	rows, err = ask(`select split_part(c, '=', 1), coalesce('database ' || d.datname, 'every database'),
			coalesce('role ' || r.rolname, 'every role'), substr(c, strpos(c, '=') + 1)
		from pg_db_role_setting s cross join unnest(s.setconfig) c
		left join pg_database d on d.oid = s.setdatabase left join pg_roles r on r.oid = s.setrole`)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		if named(row.text(0)) {
			list = append(list, fmt.Sprintf("%s is %s in %s for %s, by ALTER DATABASE or ALTER ROLE", row.text(0), row.text(3),
				row.text(1), row.text(2)))
		}
	}
	shadowed, err := shadowedLogins(ask)
	return append(list, shadowed...), err
}
