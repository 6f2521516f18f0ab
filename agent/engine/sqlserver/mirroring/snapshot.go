package mirroring

import (
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// database is one database of the failover unit in a snapshot.
type database struct {
	sqlserver.MirroringRow // only name and state are set if it is not mirrored
	mirrored               bool
	durability             string // DELAYED_DURABILITY
	unobserved             bool   // it became inaccessible during a long gap between two polls
}

// isInaccessible reports a mirrored database that cannot be opened. Its session is the last known one: see
// carryOverSessions.
func (d database) isInaccessible() bool { return d.mirrored && hidesSession(d.DatabaseState) }

// isRecovering reports a database that SQL Server is opening, after a start or a change of roles.
func (d database) isRecovering() bool { return d.DatabaseState == "RECOVERING" }

// delaysDurability reports a principal whose commits wait for no disk. A mirror's setting may be out of date, and is
// ignored.
func (d database) delaysDurability() bool {
	return d.isPrincipal() && d.durability == sqlserver.DurabilityForced
}

func (d database) isPrincipal() bool { return d.mirrored && d.Role == sqlserver.RolePrincipal }

// isMirror excludes an inaccessible database: it receives nothing, and may come up in either role.
func (d database) isMirror() bool {
	return d.mirrored && d.Role == sqlserver.RoleMirror && !d.isInaccessible()
}

// isStandalone reports whether the database is writable and not mirrored.
func (d database) isStandalone() bool {
	return !d.mirrored && d.DatabaseState == sqlserver.DatabaseOnline
}

// isSynchronous reports whether every acknowledged commit is hardened on the mirror.
func (d database) isSynchronous() bool {
	return d.mirrored && d.State == sqlserver.StateSynchronized && d.Safety == sqlserver.SafetyIsFull &&
		!d.delaysDurability()
}

// snapshot is the result of one poll.
type snapshot struct {
	began   time.Time // nothing in it is older
	run     string    // of the process
	started string    // the start time that the instance reports
	unit    []database
	others  []string // user databases outside the unit
	rows    []sqlserver.DatabaseRow
	joined  map[string]time.Time // when each session last had this host as its connected mirror, in this run
}

// unitOf selects the databases that fail over together: the configured ones in their order, or else all mirrored
// ones by name.
func unitOf(cfg sqlserver.Config, rows []sqlserver.MirroringRow, all []sqlserver.DatabaseRow) []database {
	var unit []database
	if len(cfg.Databases) == 0 {
		for _, row := range cfg.Unit(rows) {
			unit = append(unit, database{MirroringRow: row, mirrored: true})
		}
	}
	for _, name := range cfg.Databases {
		unit = append(unit, findDatabase(name, rows, all))
	}
	for i, d := range unit {
		if n := slices.IndexFunc(all, func(r sqlserver.DatabaseRow) bool { return r.Name == d.Database }); n >= 0 {
			unit[i].durability = all[n].DelayedDurability
		}
	}
	return unit
}

// findDatabase builds the named database from the catalog rows.
func findDatabase(name string, rows []sqlserver.MirroringRow, all []sqlserver.DatabaseRow) database {
	for _, row := range rows {
		if strings.EqualFold(row.Database, name) {
			return database{MirroringRow: row, mirrored: true}
		}
	}
	d := database{MirroringRow: sqlserver.MirroringRow{Database: name}}
	for _, row := range all {
		if strings.EqualFold(row.Name, name) {
			d.Database = row.Name
			d.DatabaseState = row.State
		}
	}
	return d
}

// othersOf returns the user databases outside the unit, which a fence stops too.
func othersOf(unit []database, all []sqlserver.DatabaseRow) []string {
	var others []string
	for _, row := range all {
		if slices.Contains([]string{"master", "tempdb", "model", "msdb"}, strings.ToLower(row.Name)) {
			continue
		}
		if !slices.ContainsFunc(unit, func(d database) bool { return strings.EqualFold(d.Database, row.Name) }) {
			others = append(others, row.Name)
		}
	}
	slices.Sort(others)
	return others
}

// systemID identifies the unit on both hosts; "" if a database has no session.
func systemID(unit []database) string {
	var rows []sqlserver.MirroringRow
	for _, d := range unit {
		if !d.mirrored {
			return ""
		}
		rows = append(rows, d.MirroringRow)
	}
	return sqlserver.MirroringID(rows)
}

// all reports whether the unit is not empty and every database matches.
func (l snapshot) all(is func(database) bool) bool {
	return len(l.unit) > 0 && !slices.ContainsFunc(l.unit, func(d database) bool { return !is(d) })
}

// namesWhere returns the names of the matching databases, in order.
func (l snapshot) namesWhere(is func(database) bool) []string {
	var names []string
	for _, d := range l.unit {
		if is(d) {
			names = append(names, d.Database)
		}
	}
	return names
}

// isSplit reports whether this host has both principals and mirrors.
func (l snapshot) isSplit() bool {
	return len(l.namesWhere(database.isPrincipal)) > 0 && len(l.namesWhere(database.isMirror)) > 0
}

// endLSNs returns how far each transaction log is hardened on this host.
func (l snapshot) endLSNs() sqlserver.Vector {
	return l.lsnVector(func(d database) sqlserver.LSN { return d.EndOfLog })
}

// failoverLSNs returns how far each transaction log is hardened on both hosts.
func (l snapshot) failoverLSNs() sqlserver.Vector {
	return l.lsnVector(func(d database) sqlserver.LSN { return d.FailoverLSN })
}

func (l snapshot) lsnVector(of func(database) sqlserver.LSN) sqlserver.Vector {
	v := sqlserver.Vector{}
	for _, d := range l.unit {
		if d.mirrored {
			v[d.Database] = of(d)
		}
	}
	return v
}

// timeline counts the role switches of all databases. Positions on different timelines are not compared.
func (l snapshot) timeline() uint64 {
	total := uint64(1)
	for _, d := range l.unit {
		total += uint64(max(0, d.RoleSequence))
	}
	return total
}

// databaseRows returns the unit's rows of sys.databases.
func (l snapshot) databaseRows() []sqlserver.DatabaseRow {
	var rows []sqlserver.DatabaseRow
	for _, row := range l.rows {
		if _, ok := l.byName(row.Name); ok {
			rows = append(rows, row)
		}
	}
	return rows
}

// timeoutRange returns the shortest and the longest PARTNER TIMEOUT of the unit.
func (l snapshot) timeoutRange() (least, most time.Duration) {
	for i, d := range l.unit {
		if i == 0 || d.Timeout < least {
			least = d.Timeout
		}
		most = max(most, d.Timeout)
	}
	return least, most
}

// byName returns the named database.
func (l snapshot) byName(name string) (database, bool) {
	for _, d := range l.unit {
		if strings.EqualFold(d.Database, name) {
			return d, true
		}
	}
	return database{}, false
}

// joinNames lists databases in a sentence.
func joinNames(list []string) string { return strings.Join(list, ", ") }
