//go:build linux

package checks

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// ConfigRow is one row of pg_file_settings: a line of the configuration files, or an error in them.
type ConfigRow struct {
	pgconf.Setting
	File, line string
	applied    bool
	err        string
	loadedAt   string // the server's last reload, so that a reload counts as a change
}

// ConfigRows holds the lines that a reload would read now, in order, as parsed by the server.
type ConfigRows []ConfigRow

// ReadConfigRows returns the rows of pg_file_settings.
func ReadConfigRows(ctx context.Context, ask sqlconn.QueryFunc) (ConfigRows, error) {
	rows, err := ask(ctx, `select lower(name), setting, sourcefile, sourceline, applied, error, pg_conf_load_time()
		from pg_show_all_file_settings() order by seqno`)
	if err != nil {
		return nil, fmt.Errorf("read the configuration files: %w", err)
	}
	all := make(ConfigRows, len(rows))
	for i, row := range rows {
		all[i] = ConfigRow{
			Setting: pgconf.Setting{Name: row.Text(0), Value: row.Text(1)}, File: row.Text(2), line: row.Text(3),
			applied: row.Bool(4),
			err:     row.Text(5), loadedAt: row.Text(6),
		}
	}
	return all, nil
}

// Loadable reports whether a reload would have any effect. PostgreSQL skips a line with an invalid value, but rejects
// the whole configuration for a syntax error, an unknown name or an unreadable file.
func (all ConfigRows) Loadable() bool {
	return slices.ContainsFunc(all, func(s ConfigRow) bool { return s.applied })
}

// Last returns the line that decides a setting, or the zero value.
func (all ConfigRows) Last(name string) ConfigRow {
	for _, s := range slices.Backward(all) {
		if s.Name == name && s.err == "" {
			return s
		}
	}
	return ConfigRow{}
}

// FirstError describes the first error for which match is true, or returns "".
func (all ConfigRows) FirstError(match func(ConfigRow) bool) string {
	for _, s := range all {
		if s.err == "" || !match(s) {
			continue
		}
		if s.File == "" {
			return s.err
		}
		return strings.TrimSpace(fmt.Sprintf("%s, line %s: %s %s", s.File, s.line, s.err, s.Name))
	}
	return ""
}

// Administrators returns the lines of postgresql.conf and its includes, without those of the agent and of ALTER SYSTEM.
func (all ConfigRows) Administrators(dataDir string) []pgconf.Setting {
	var own []pgconf.Setting
	for _, s := range all {
		dir := filepath.Dir(s.File)
		agents := dir == filepath.Join(dataDir, pgconf.AgentDir) || strings.HasPrefix(dir, "/proc/")
		if s.Name != "" && !agents && filepath.Base(s.File) != pgconf.AutoConf {
			own = append(own, s.Setting)
		}
	}
	return own
}

// ReadOnlyWarnings reports a server on which ordinary clients could not write. A session may override the default, so
// this is no reason to refuse a promotion.
func ReadOnlyWarnings(files ConfigRows) []engine.Warning {
	s := files.Last("default_transaction_read_only")
	value := strings.ToLower(s.Value)
	if !slices.Contains([]string{"on", "1", "t", "tr", "tru", "true", "y", "ye", "yes"}, value) {
		return nil
	}
	return []engine.Warning{warning.ReadOnlyDefault.With(
		fmt.Sprintf("default_transaction_read_only is on (%s, line %s), so clients can write only if they override it",
			s.File, s.line), "set it to off and reload the server")}
}

// LoginDelayWarnings reports a delay for every new session, which the agent's own sessions are exempt from.
func LoginDelayWarnings(files ConfigRows) []engine.Warning {
	s := files.Last("post_auth_delay")
	if !strings.ContainsAny(s.Value, "123456789") {
		return nil
	}
	return []engine.Warning{warning.ConnectDelayed.With(
		fmt.Sprintf("post_auth_delay is %s (%s, line %s), which delays every new session", s.Value, s.File, s.line),
		"set it to 0 and reload the server")}
}
