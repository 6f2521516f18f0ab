package mirroring

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/warning"
)

// Problems reports the settings of a configuration's sessions with which a pair is not armed: SQL Server's own witness,
// SAFETY OFF, and a PARTNER TIMEOUT that is too short for the lease. Each Command must run on the principal.
func Problems(cfg sqlserver.Config, sessions []sqlserver.MirroringRow, lease time.Duration) []engine.Warning {
	var l snapshot
	for _, row := range cfg.Unit(sessions) {
		l.unit = append(l.unit, database{MirroringRow: row, mirrored: true})
	}
	return settingWarnings(l, lease+fenceTime)
}

func settingWarnings(l snapshot, bound time.Duration) []engine.Warning {
	l.unit = slices.DeleteFunc(slices.Clone(l.unit), func(d database) bool { return !d.mirrored || d.isInaccessible() })
	var list []engine.Warning
	if with := l.namesWhere(hasWitness); len(with) > 0 {
		list = append(list, newWarning(warning.NativeWitness, "SQL Server's own witness is set for "+joinNames(with),
			"remove it on the principal, or use the engine sqlserver-rescue", alterStatements(with, "WITNESS OFF")))
	}
	if async := l.namesWhere(func(d database) bool { return d.Safety == sqlserver.SafetyIsOff }); len(async) > 0 {
		list = append(list, newWarning(warning.SafetyOff,
			"SAFETY is OFF for "+joinNames(async)+": commits do not wait for the mirror",
			"set it to FULL on the principal", alterStatements(async, "PARTNER SAFETY FULL")))
	}
	if short := l.namesWhere(func(d database) bool { return bound >= d.Timeout }); len(short) > 0 {
		least, _ := l.timeoutRange()
		list = append(list, newWarning(warning.PartnerTimeoutShort,
			fmt.Sprintf("a primary that is cut off is fenced after %v, and PARTNER TIMEOUT is %v: it could acknowledge "+
				"commits alone before that", bound, least), "raise it on the principal, or choose a shorter lease",
			alterStatements(short, fmt.Sprintf("PARTNER TIMEOUT %d", partnerTimeoutFor(bound-fenceTime)))))
	}
	return list
}

// snapshotWarnings returns the warnings for a snapshot.
func snapshotWarnings(l snapshot, m stored, role engine.Role, bound time.Duration) []engine.Warning {
	var list []engine.Warning
	if l.isSplit() {
		list = append(list, newWarning(warning.DatabasesSplit, fmt.Sprintf("split: %s principal here, %s mirror",
			joinNames(l.namesWhere(database.isPrincipal)), joinNames(l.namesWhere(database.isMirror))),
			"the agents move them back together; if this lasts, read both agents' logs", ""))
	}
	var principals []sqlserver.DatabaseRow
	for _, d := range l.unit {
		list = append(list, sessionWarnings(d, m.Ended)...)
		if d.isPrincipal() && !d.isInaccessible() {
			principals = append(principals, sqlserver.DatabaseRow{Name: d.Database, DelayedDurability: d.durability})
		}
	}
	list = slices.Concat(list, settingWarnings(l, bound), sqlserver.DurabilityWarnings(principals))
	if role == engine.RolePrimary && len(l.others) > 0 {
		list = append(list, warning.OtherDatabases.With(
			fmt.Sprintf("a fence of this pair stops %s of the instance that %s not in it: %s",
				countDatabases(l.others), isAre(l.others), joinNames(l.others)),
			"mirror them with the pair, or move them to another instance"))
	}
	return list
}

func sessionWarnings(d database, end *exitRecord) []engine.Warning {
	var w engine.Warning
	switch {
	case d.isInaccessible() && sqlserver.DatabaseFault(d.DatabaseState) != "":
		return nil // sqlserver.Health reports it.
	case d.isInaccessible():
		w = newWarning(warning.DatabaseRecovering, d.Database+" is "+d.DatabaseState,
			"wait; SQL Server's error log shows the progress", "")
	case !d.mirrored:
		w = newWarning(warning.DatabaseNotMirrored, d.Database+" is not mirrored",
			"set up mirroring, or take it out of the agent's configuration", "")
	case d.State != sqlserver.StateSuspended, d.isMirror() && manualResumeReason(d, end) == "":
		return nil
	case d.isMirror():
		// No command to copy: resuming may discard commits.
		w = newWarning(warning.SessionSuspended, manualResumeReason(d, end), "", "")
	default:
		w = newWarning(warning.SessionSuspended.If(true), // This is normal after forced service.
			d.Database+" is SUSPENDED: its transaction log grows, and the mirror falls behind",
			"the mirror's agent resumes it after a failover if that discards nothing, and otherwise reports why not", "")
	}
	return []engine.Warning{w}
}

func newWarning(kind *warning.Kind, text, remedy, command string) engine.Warning {
	return kind.Fill(engine.Warning{Text: text, Remedy: remedy, Command: command})
}

// alterStatements returns the statements with which an administrator sets an option of each database.
func alterStatements(databases []string, option string) string {
	var statements []string
	for _, name := range databases {
		statements = append(statements, "ALTER DATABASE "+tsql.Name(name)+" SET "+option)
	}
	return strings.Join(statements, "; ")
}

func isAre(list []string) string {
	if len(list) == 1 {
		return "is"
	}
	return "are"
}
