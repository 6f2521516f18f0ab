//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// drifted returns the fixed settings that need no restart and have another value now, with that value.
func (s *session) drifted(ctx context.Context) (map[setting]string, error) {
	wanted := slices.DeleteFunc(fixedSettings(), func(s setting) bool {
		// These depend on the role or apply only at startup.
		return slices.Contains([]string{"read_only", "event_scheduler", "skip_slave_start", "log_slave_updates",
			"rpl_semi_sync_slave_enabled", "gtid_domain_id", "relay_log_recovery"}, s.name)
	})
	found, err := s.one(ctx, "select @@global."+strings.Join(names(wanted), ", @@global."))
	if err != nil {
		return nil, fmt.Errorf("read the server's settings: %w", err)
	}
	drift := map[setting]string{}
	for _, one := range wanted {
		if value := found["@@global."+one.name]; !sameValue(value, one.value) {
			drift[one] = value
		}
	}
	return drift, nil
}

const unforceFormat = "SET GLOBAL wsrep_forced_binlog_format = NONE"

// forcesStatements reports whether Galera's variable overrides every session's binlog_format, as it does even without
// Galera. Not every build has it.
func (s *session) forcesStatements(ctx context.Context) (bool, error) {
	found, err := s.one(ctx, "select @@global.wsrep_forced_binlog_format as format")
	if hasCode(err, codeNoVariable) {
		return false, nil
	}
	return found["format"] == "STATEMENT", err
}

// govern restores the fixed settings that need no restart.
func (e *Engine) govern(ctx context.Context, r *process.Run) error {
	if forced, err := e.acting.forcesStatements(ctx); err != nil {
		return err
	} else if forced {
		if err := e.acting.do(ctx, unforceFormat); err != nil {
			return err
		}
	}
	drift, err := e.acting.drifted(ctx)
	for s, was := range drift {
		// The values are constants, so they need no quoting.
		if err := e.acting.do(ctx, "set global "+s.name+" = "+s.value); err != nil {
			return err
		}
		if s.name == "binlog_format" && was == "STATEMENT" {
			e.log.WarnContext(ctx, "terminating client sessions, which would keep binlog_format = STATEMENT")
			err = e.terminateClients(ctx, func(found row) bool { return !e.isAgent(r, found) })
		}
	}
	return err
}

// sameValue compares a value as the server shows it with one as an option file has it.
func sameValue(shown, wanted string) bool {
	switch wanted {
	case "ON":
		return shown == "1" || shown == "ON"
	case "OFF":
		return shown == "0" || shown == "OFF"
	}
	return shown == wanted
}

// driftWarnings reports fixed settings that were changed on a running primary.
func (e *Engine) driftWarnings(ctx context.Context) []engine.Warning {
	drift, err := e.checking.drifted(ctx)
	if err != nil {
		return []engine.Warning{checkFailed("settings_unknown", "the server's settings", err)}
	}
	var changed, restore []string
	for _, s := range fixedSettings() {
		if value, found := drift[s]; found {
			changed, restore = append(changed, s.name+" = "+value), append(restore, "GLOBAL "+s.name+" = "+s.value)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return []engine.Warning{{
		Code: "settings_changed", Severity: engine.SeverityWarning,
		Text:    "settings that the agent manages were changed at run time: " + strings.Join(changed, ", "),
		Command: "SET " + strings.Join(restore, ", "),
	}}
}
