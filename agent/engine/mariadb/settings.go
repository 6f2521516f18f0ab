//go:build linux

package mariadb

import (
	"context"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
	"github.com/witnessd/witnessd/agent/internal/warning"
)

const unforceFormat = "SET GLOBAL wsrep_forced_binlog_format = NONE"

// enforceSettings restores the fixed settings that need no restart.
func (e *Engine) enforceSettings(ctx context.Context, r *process.Run) error {
	if forced, err := e.adminConn.ForcesStatements(ctx); err != nil {
		return err
	} else if forced {
		if err := e.adminConn.ExecAll(ctx, unforceFormat); err != nil {
			return err
		}
	}
	drift, err := e.adminConn.DriftedSettings(ctx)
	for s, was := range drift {
		// The values are constants, so they need no quoting.
		if err := e.adminConn.ExecAll(ctx, "set global "+s.Name+" = "+s.Value); err != nil {
			return err
		}
		if s.Name == "binlog_format" && was == "STATEMENT" {
			e.log.WarnContext(ctx, "terminating client sessions, which would keep binlog_format = STATEMENT")
			err = e.terminateClients(ctx, func(found sqlconn.Row) bool { return !e.isAgent(r, found) })
		}
	}
	return err
}

// driftWarnings reports fixed settings that were changed on a running primary.
func (e *Engine) driftWarnings(ctx context.Context) []engine.Warning {
	drift, err := e.checkConn.DriftedSettings(ctx)
	if err != nil {
		return []engine.Warning{checkFailed(warning.SettingsUnknown, "the server's settings", err)}
	}
	var changed, restore []string
	for _, s := range conf.FixedSettings() {
		if value, found := drift[s]; found {
			changed, restore = append(changed, s.Name+" = "+value), append(restore, "GLOBAL "+s.Name+" = "+s.Value)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return []engine.Warning{warning.SettingsChanged.Fill(engine.Warning{
		Text:    "settings that the agent manages were changed at run time: " + strings.Join(changed, ", "),
		Command: "SET " + strings.Join(restore, ", "),
	})}
}
