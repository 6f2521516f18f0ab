//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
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
		terminates := s.Name == "binlog_format" && was == "STATEMENT"
		if terminates { // Check first, so that a retry still finds the drift.
			if err := e.checkKillable(ctx); err != nil {
				return fmt.Errorf("undo binlog_format = STATEMENT: %w", err)
			}
		}
		// The values are constants, so they need no quoting.
		if err := e.adminConn.ExecAll(ctx, "set global "+s.Name+" = "+s.Value); err != nil {
			return err
		}
		if terminates {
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
			changed = append(changed, s.Name+" = "+value)
			restore = append(restore, "GLOBAL "+s.Name+" = "+s.Value)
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

// purgeVariable makes MariaDB 11.4 and later keep expired binlog files unless that many replicas are connected. With
// its default of 1, a standby or a primary without a mirror never deletes one, and its disk fills.
const purgeVariable = "slave_connections_needed_for_purge"

// allowPurging lets the server delete expired binlog files. Only a primary keeps a value that the administrator has
// configured, because no host of the pair replicates from a standby. Setting the variable in the running server also
// covers one that was adopted, or started by an earlier release.
func (e *Engine) allowPurging(ctx context.Context, primary bool) error {
	found, err := e.checkConn.QueryRow(ctx, "select @@global."+purgeVariable+" as needed")
	if sqlconn.HasCode(err, sqlconn.CodeNoVariable) {
		return nil
	}
	if err != nil {
		return err
	}
	wanted := uint64(0)
	if primary {
		l, known := e.inst.KnownLayout()
		if !known {
			return nil // startWarnings reports the option files.
		}
		wanted, _ = strconv.ParseUint(l.Options[purgeVariable], 10, 32) // It is 0 unless the option is set.
	}
	if found["needed"] == strconv.FormatUint(wanted, 10) {
		return nil
	}
	e.log.InfoContext(ctx, "setting slave_connections_needed_for_purge", slog.Uint64("value", wanted))
	return e.checkConn.Exec(ctx, "set global "+purgeVariable+" = ?", wanted)
}
