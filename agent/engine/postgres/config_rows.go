//go:build linux

package postgres

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// configRow is one row of pg_file_settings: a line of the configuration files, or an error in them.
type configRow struct {
	setting
	file, line string
	applied    bool
	err        string
	loadedAt   string // the server's last reload, so that a reload counts as a change
}

// configRows is what a reload would read now, in order. The server itself parses the files for it.
type configRows []configRow

func readConfigRows(ctx context.Context, ask asker) (configRows, error) {
	rows, err := ask(ctx, `select lower(name), setting, sourcefile, sourceline, applied, error, pg_conf_load_time()
		from pg_show_all_file_settings() order by seqno`)
	if err != nil {
		return nil, fmt.Errorf("read the configuration files: %w", err)
	}
	all := make(configRows, len(rows))
	for i, row := range rows {
		all[i] = configRow{
			setting: setting{row.text(0), row.text(1)}, file: row.text(2), line: row.text(3), applied: row.true(4),
			err: row.text(5), loadedAt: row.text(6),
		}
	}
	return all, nil
}

// loadable reports whether a reload would have any effect. PostgreSQL skips a line with an invalid value, but rejects
// the whole configuration for a syntax error, an unknown name or an unreadable file.
func (all configRows) loadable() bool {
	return slices.ContainsFunc(all, func(s configRow) bool { return s.applied })
}

// last returns the line that decides a setting, or the zero value.
func (all configRows) last(name string) configRow {
	for _, s := range slices.Backward(all) {
		if s.name == name && s.err == "" {
			return s
		}
	}
	return configRow{}
}

// firstError describes the first error for which match is true, or returns "".
func (all configRows) firstError(match func(configRow) bool) string {
	for _, s := range all {
		if s.err == "" || !match(s) {
			continue
		}
		if s.file == "" {
			return s.err
		}
		return strings.TrimSpace(fmt.Sprintf("%s, line %s: %s %s", s.file, s.line, s.err, s.name))
	}
	return ""
}

// administrators returns the lines of postgresql.conf and its includes, without those of the agent and of ALTER SYSTEM.
func (all configRows) administrators(dataDir string) []setting {
	var own []setting
	for _, s := range all {
		dir := filepath.Dir(s.file)
		agents := dir == filepath.Join(dataDir, agentDir) || strings.HasPrefix(dir, "/proc/")
		if s.name != "" && !agents && filepath.Base(s.file) != autoConf {
			own = append(own, s.setting)
		}
	}
	return own
}

// readOnlyWarnings reports a server on which ordinary clients could not write. A session may override the default, so
// this is no reason to refuse a promotion.
func readOnlyWarnings(files configRows) []engine.Warning {
	s := files.last("default_transaction_read_only")
	value := strings.ToLower(s.value)
	if !slices.Contains([]string{"on", "1", "t", "tr", "tru", "true", "y", "ye", "yes"}, value) {
		return nil
	}
	return []engine.Warning{{
		Code: "read_only_default", Severity: engine.SeverityCritical, NotReady: true,
		Text: fmt.Sprintf("default_transaction_read_only is on (%s, line %s), so clients can write only if they override it",
			s.file, s.line),
		Remedy: "set it to off and reload the server",
	}}
}

// loginDelayWarnings reports a delay for every new session, which the agent's own sessions are exempt from.
func loginDelayWarnings(files configRows) []engine.Warning {
	s := files.last("post_auth_delay")
	if !strings.ContainsAny(s.value, "123456789") {
		return nil
	}
	return []engine.Warning{{
		Code: "connect_delayed", Severity: engine.SeverityWarning, NotReady: true,
		Text:   fmt.Sprintf("post_auth_delay is %s (%s, line %s), which delays every new session", s.value, s.file, s.line),
		Remedy: "set it to 0 and reload the server",
	}}
}
