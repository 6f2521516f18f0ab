//go:build linux

package settings

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Settings for both hosts are applied with ALTER SYSTEM: PostgreSQL validates them, they override postgresql.conf, a
// base backup includes them, and they stay when the pair is removed.

// sharedFile records each shared setting with the ALTER SYSTEM value that it replaced. A base backup includes it too.
const sharedFile = pgconf.AgentDir + "/shared.json"

// Applier writes the settings and pg_hba.conf rules that were set for both hosts.
type Applier struct {
	Inst *instance.Instance
	last uint64 // revision of the last reload
}

// Apply writes the changes, either all of them or none.
func (s *Applier) Apply(
	ctx context.Context, ask sqlconn.BoundQueryFunc, want engine.Shared,
) (refused []string, err error) {
	if _, refused, err = s.screen(ask, want); err != nil || len(refused) > 0 {
		return refused, err
	}
	if err := s.leaveFormer(ask, want.Pair); err != nil {
		return nil, err
	}
	undo, changed, why, err := s.applySettings(ask, want.Settings)
	if err == nil && why == "" {
		var more bool
		more, why, err = s.applyRules(ask, want.Logins)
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
		if err := sqlconn.ReloadAndWait(ctx, ask); err != nil {
			return nil, err
		}
		s.last = want.Revision
	}
	return nil, nil
}

// screen returns a reason for each setting and rule that the agent refuses before PostgreSQL sees it, and the rest.
func (s *Applier) screen(
	ask sqlconn.BoundQueryFunc, want engine.Shared,
) (passed engine.Shared, refused []string, err error) {
	passed.Settings, refused, err = s.screenSettings(ask, want.Settings)
	if err != nil {
		return engine.Shared{}, nil, err
	}
	for _, rule := range want.Logins {
		if why := refusedRule(rule); why != "" {
			refused = append(refused, fmt.Sprintf("pg_hba.conf rule %q: %s", rule, why))
		} else {
			passed.Logins = append(passed.Logins, rule)
		}
	}
	return passed, refused, nil
}

// applySettings runs ALTER SYSTEM for each change. It returns an undo function, and the reason if the server rejects a
// value.
func (s *Applier) applySettings(ask sqlconn.BoundQueryFunc, want []engine.Setting) (
	undo func() error, changed bool, why string, err error,
) {
	undo = func() error { return nil }
	there, err := alteredSettings(ask)
	if err != nil {
		return undo, false, "", err
	}
	mine, err := s.LoadShared()
	if err != nil {
		return undo, false, "", err
	}
	next := map[string]*string{}
	target := map[string]*string{} // nil resets it to the value in postgresql.conf
	for _, one := range want {
		name := strings.ToLower(one.Name) // equivalent in PostgreSQL
		target[name] = &one.Value
		next[name] = there[name]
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
			failed = errors.Join(failed, writeSetting(ask, name, there[name]))
		}
		return errors.Join(failed, s.saveShared(mine))
	}
	for _, name := range slices.Sorted(maps.Keys(target)) {
		if sameValue(name, target[name], there[name]) {
			continue
		}
		if err := writeSetting(ask, name, target[name]); err != nil {
			if reported := rejectionText(err); reported != "" {
				return undo, true, fmt.Sprintf("%s: PostgreSQL says: %s", name, reported), nil
			}
			return undo, true, "", err
		}
		done = append(done, name)
	}
	if !maps.EqualFunc(mine, next, func(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }) {
		err = s.saveShared(next)
	}
	return undo, len(done) > 0, "", err
}

// writeSetting runs ALTER SYSTEM. A file may have settings of a library that is not loaded yet, but before PostgreSQL
// 17 that statement accepts only names that its session has seen.
func writeSetting(ask sqlconn.BoundQueryFunc, name string, value *string) error {
	_, err := ask("select set_config($1, '', true) where current_setting($1, true) is null", name)
	if err == nil {
		_, err = ask(alterSystem(name, value))
	}
	return err
}

// rejectionText returns the server's reason for rejecting a statement, or "" for other errors.
func rejectionText(err error) string {
	reported, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || reported.Severity != "ERROR" {
		return ""
	}
	texts := slices.DeleteFunc([]string{reported.Message, reported.Detail, reported.Hint}, func(s string) bool {
		return s == ""
	})
	return strings.Join(texts, "; ")
}

// alterSystem returns the statement that sets a value, or resets it for nil. List elements are passed separately,
// because a single string would be one element.
func alterSystem(name string, value *string) string {
	// An empty list of libraries would be stored as one library without a name, with which the server does not start.
	if value == nil || (name == PreloadSetting && len(parseLibraries(*value)) == 0) {
		return "alter system reset " + settingName(name)
	}
	parts := splitValue(name, *value)
	for i, part := range parts {
		parts[i] = valueLiteral(part)
	}
	return "alter system set " + settingName(name) + " to " + strings.Join(parts, ", ")
}

// settingName quotes each part of a setting's name. An extension's setting has two parts.
func settingName(name string) string {
	parts := strings.Split(name, ".")
	for i := range parts {
		parts[i] = sqlconn.QuoteName(parts[i])
	}
	return strings.Join(parts, ".")
}

// valueLiteral quotes a string regardless of standard_conforming_strings.
func valueLiteral(text string) string {
	return "E" + sqlconn.Literal(strings.ReplaceAll(text, `\`, `\\`))
}

// alteredSettings returns the settings in postgresql.auto.conf.
func alteredSettings(ask sqlconn.BoundQueryFunc) (map[string]*string, error) {
	rows, err := ask("select name, setting from pg_file_settings where sourcefile like '%/" + pgconf.AutoConf +
		"' and name is not null order by seqno")
	there := map[string]*string{}
	for _, row := range rows {
		value := row.Text(1)
		there[strings.ToLower(row.Text(0))] = &value
	}
	return there, err
}

// LoadShared returns the shared settings with their previous ALTER SYSTEM values.
func (s *Applier) LoadShared() (map[string]*string, error) {
	files, err := dbuser.Open(s.Inst.Cfg.DataDir, s.Inst.User)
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
		return nil, fmt.Errorf("read the list of shared settings: %w", err)
	}
	return mine, nil
}

func (s *Applier) saveShared(mine map[string]*string) error {
	files, err := dbuser.Open(s.Inst.Cfg.DataDir, s.Inst.User)
	if err != nil {
		return err
	}
	defer files.Close()
	if len(mine) == 0 {
		return files.Remove(sharedFile)
	}
	text, err := json.Marshal(mine)
	if err != nil {
		return fmt.Errorf("write the list of shared settings: %w", err)
	}
	if err := files.Mkdir(pgconf.AgentDir); err != nil {
		return err
	}
	return files.Write(sharedFile, append(text, '\n'), 0o600, true)
}

// WithoutEffect lists the shared settings and rules that something else overrides.
func WithoutEffect(ask sqlconn.BoundQueryFunc, want engine.Shared) ([]string, error) {
	var list []string
	rows, err := ask(`select name, current_setting(name), source from pg_settings
		where not pending_restart and source not in ('global', 'database', 'user', 'database user', 'client', 'session')
			and coalesce(sourcefile, '') not like '%/` + pgconf.AutoConf + `'`)
	if err != nil {
		return nil, err
	}
	named := func(name string) bool {
		return slices.ContainsFunc(want.Settings, func(s engine.Setting) bool { return strings.EqualFold(s.Name, name) })
	}
	for _, row := range rows {
		if named(row.Text(0)) {
			list = append(list, fmt.Sprintf("%s is %s in the running server (source: %s)", row.Text(0), row.Text(1),
				row.Text(2)))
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
		if named(row.Text(0)) {
			list = append(list, fmt.Sprintf("%s is %s in %s for %s, by ALTER DATABASE or ALTER ROLE", row.Text(0), row.Text(3),
				row.Text(1), row.Text(2)))
		}
	}
	shadowed, err := shadowedRules(ask)
	return append(list, shadowed...), err
}

// sharedPairFile records the pair to which sharedFile and the marks in pg_hba.conf belong.
const sharedPairFile = pgconf.AgentDir + "/shared.pair"

// leaveFormer turns a former pair's shared configuration into the host's own. It must survive the pair's removal, and a
// new pair would otherwise delete it.
func (s *Applier) leaveFormer(ask sqlconn.BoundQueryFunc, pair string) error {
	files, err := dbuser.Open(s.Inst.Cfg.DataDir, s.Inst.User)
	if err != nil {
		return err
	}
	defer files.Close()
	have, err := files.Root.ReadFile(sharedPairFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the pair ID of the shared settings: %w", err)
	}
	if pair == "" || string(have) == pair {
		return nil
	}
	file, err := sqlconn.Column(ask("select current_setting('hba_file')"))
	if err != nil {
		return err
	}
	text, err := os.ReadFile(file[0])
	if err != nil {
		return fmt.Errorf("read pg_hba.conf: %w", err)
	}
	if own := bytes.ReplaceAll(text, []byte(" "+pgconf.SharedMark), nil); !bytes.Equal(own, text) {
		if err := dbuser.Rewrite(file[0], own, s.Inst.User); err != nil {
			return err
		}
	}
	if err := files.Remove(sharedFile); err != nil {
		return err
	}
	if err := files.Mkdir(pgconf.AgentDir); err != nil {
		return err
	}
	return files.Write(sharedPairFile, []byte(pair), 0o600, true) // Last, so that an interrupted call is repeated.
}

// KeepRecord copies the host's record of shared settings into a restored backup, whose own record is older than the
// postgresql.auto.conf that the host keeps.
func KeepRecord(in *instance.Instance, backup *dbuser.Files) error {
	if !filesys.Exists(in.Path(pgconf.AutoConf)) {
		return nil
	}
	own, err := dbuser.Open(in.Cfg.DataDir, in.User)
	if err != nil {
		return err
	}
	defer own.Close()
	for _, name := range []string{sharedFile, sharedPairFile} {
		text, err := own.Root.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			err = backup.Remove(name)
		} else if err == nil {
			err = errors.Join(backup.Mkdir(pgconf.AgentDir), backup.Ensure(name, text))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
