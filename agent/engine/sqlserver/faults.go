package sqlserver

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/warning"
)

// This file has the pure functions that evaluate health. health.go runs the queries and keeps the state.

// The failure-condition levels of availability groups, by which administrators know them. An instance that meets the
// condition of a level meets that of every higher one: level 3 is less strict than level 5.
const (
	LevelDown       = 1 // the process is gone
	LevelSilent     = 2 // sp_server_diagnostics does not answer
	LevelSystem     = 3 // component system in error: orphaned spinlocks, access violations, too many dumps
	LevelResource   = 4 // component resource in error: no memory
	LevelProcessing = 5 // component query_processing in error: worker threads exhausted, unsolvable deadlocks
)

const diagnosticError, diagnosticWarning = "error", "warning"

// Condition returns the lowest failure-condition level that the components meet, 0 if none.
func Condition(rows []DiagnosticRow) int {
	level := 0
	for _, r := range rows {
		if r.State != diagnosticError {
			continue
		}
		at := 0
		switch r.Component {
		case "system":
			at = LevelSystem
		case "resource":
			at = LevelResource
		case "query_processing":
			at = LevelProcessing
		}
		if at != 0 && (level == 0 || at < level) {
			level = at
		}
	}
	return level
}

// diagnosticWarnings reports unhealthy components. As in availability groups, io_subsystem counts for no level: a
// slow disk is only reported, because the mirror may share it.
func diagnosticWarnings(rows []DiagnosticRow) []engine.Warning {
	var unhealthy []string
	for _, r := range rows {
		if r.Component != "events" && (r.State == diagnosticError || r.State == diagnosticWarning) {
			unhealthy = append(unhealthy, r.State+" for "+r.Component)
		}
	}
	if len(unhealthy) == 0 {
		return nil
	}
	return []engine.Warning{warning.DiagnosticsUnhealthy.With(
		"sp_server_diagnostics reports "+strings.Join(unhealthy, ", "),
		"read the data column of EXEC sp_server_diagnostics, and SQL Server's error log")}
}

// DatabaseFault returns why a database in this state is unusable, or "". RESTORING is normal for a mirror.
func DatabaseFault(state string) string {
	switch state {
	case DatabaseSuspect:
		return "is SUSPECT: its recovery failed; read SQL Server's error log"
	case DatabaseRecoveryPending:
		return "is RECOVERY_PENDING: a file is missing or cannot be read; read SQL Server's error log"
	case "EMERGENCY":
		return "is in EMERGENCY mode, set manually for a repair"
	case "OFFLINE":
		return "is OFFLINE, set manually"
	default:
		return ""
	}
}

// isDamaged reports whether a database has damage that the partner's copy may not have.
func isDamaged(state string) bool {
	return state == DatabaseSuspect || state == DatabaseRecoveryPending
}

func databaseWarnings(rows []DatabaseRow) []engine.Warning {
	var list []engine.Warning
	for _, r := range rows {
		fault := DatabaseFault(r.State)
		if fault == "" {
			continue
		}
		w := warning.DatabaseUnavailable.With(r.Name+" "+fault, "")
		if !isDamaged(r.State) {
			w.Remedy = "bring it online when the maintenance is done"
			w.Command = tsql.SetOnline(r.Name).Text
		}
		list = append(list, w)
	}
	return list
}

// DurabilityWarnings reports databases that acknowledge commits before they are on any disk. With FORCED all commits
// are, so the pair is not ready; with ALLOWED only those for which the application asks. Pass the primary's rows: the
// setting can be changed only there, and a mirror's sys.databases may show an old value until the database is opened.
func DurabilityWarnings(rows []DatabaseRow) []engine.Warning {
	var list []engine.Warning
	for _, r := range rows {
		w := engine.Warning{
			Remedy:  "disable delayed durability on the primary",
			Command: tsql.SetDelayedDurability(r.Name, tsql.DurabilityDisabled).Text,
		}
		switch r.DelayedDurability {
		case DurabilityDisabled:
			continue
		case DurabilityAllowed:
			w = warning.DelayedDurabilityAllowed.Fill(w)
			w.Text = r.Name + " has DELAYED_DURABILITY = ALLOWED: a failover can lose commits that ask for it"
		case DurabilityForced:
			w = warning.DelayedDurabilityForced.Fill(w)
			w.Text = r.Name + " has DELAYED_DURABILITY = FORCED: commits do not wait for the mirror, so a failover " +
				"would lose acknowledged rows"
		default:
			w = warning.DelayedDurabilityUnknown.Fill(w)
			w.Text = "sys.databases does not show whether " + r.Name + " uses delayed durability"
		}
		list = append(list, w)
	}
	return list
}

// logFullPercent is the usage at which a transaction log counts as full. It grows in increments, and the last one
// may fail.
const logFullPercent = 90

// logWarnings reports transaction logs that are nearly full, and why they cannot be truncated.
func logWarnings(used []CounterRow, databases []DatabaseRow) []engine.Warning {
	var list []engine.Warning
	for _, u := range used {
		i := slices.IndexFunc(databases, func(d DatabaseRow) bool { return strings.EqualFold(d.Name, u.Database) })
		if i < 0 || u.Value < logFullPercent {
			continue
		}
		list = append(list, warning.TransactionLogFull.With(
			fmt.Sprintf("%s: the transaction log is %d %% full",
				u.Database, u.Value), logWaitRemedy(databases[i].LogWait)))
	}
	return list
}

// logWaitRemedy explains a log_reuse_wait_desc value.
func logWaitRemedy(reason string) string {
	switch reason {
	case "DATABASE_MIRRORING":
		return "it retains records for the mirror; bring the mirror back, or remove mirroring"
	case "AVAILABILITY_REPLICA":
		return "it retains records for an availability replica; bring that replica back, or remove it"
	case "LOG_BACKUP":
		return "back it up"
	case "ACTIVE_TRANSACTION":
		return "a long-running transaction is open"
	case "", "NOTHING":
		return ""
	default:
		return "it waits for " + reason
	}
}
