package mirroring

import (
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// sys.database_mirroring shows NULL for a database that cannot be opened, as it does for one that is not mirrored. If
// the engine believed that, a failed log disk would change the pair's identity and disarm it just when the mirror is
// needed. So the engine remembers the unit, and fills in what it knew of such a database.

// member is a database of the unit, as it was when its session was last visible.
type member struct {
	Database string `json:"database"`
	GUID     string `json:"mirroring_guid"`
	Role     string `json:"role"`
	Sequence int32  `json:"role_sequence"`
}

func membersOf(unit []database) []member {
	var members []member
	for _, d := range unit {
		if d.mirrored {
			members = append(members, member{d.Database, d.GUID, d.Role, d.RoleSequence})
		}
	}
	return members
}

// hidesSession reports whether a database in this state may be mirrored although the view does not show it. The state
// of a database that does not exist is "".
func hidesSession(state string) bool {
	return state != "" && state != sqlserver.DatabaseOnline && state != sqlserver.DatabaseRestoring
}

// missingMembers returns the members that have no row.
func missingMembers(members []member, rows []sqlserver.MirroringRow) []member {
	return slices.DeleteFunc(slices.Clone(members), func(m member) bool {
		return slices.ContainsFunc(rows, func(r sqlserver.MirroringRow) bool {
			return strings.EqualFold(r.Database, m.Database)
		})
	})
}

// withHidden adds a disconnected session for each member that cannot be opened.
func withHidden(rows []sqlserver.MirroringRow, all []sqlserver.DatabaseRow, members []member) []sqlserver.MirroringRow {
	for _, m := range missingMembers(members, rows) {
		if state := findDatabase(m.Database, nil, all).DatabaseState; hidesSession(state) {
			rows = append(rows, sqlserver.MirroringRow{
				Database: m.Database, DatabaseState: state, GUID: m.GUID, Role: m.Role, RoleSequence: m.Sequence,
				State: sqlserver.StateDisconnected,
			})
		}
	}
	return rows
}

// carryOverSessions gives each inaccessible principal its session from the previous poll. Such a database
// acknowledges nothing, so a mirror that was synchronized then still has every commit, even if it has
// disconnected.
//
// The principal may have run exposed between the two polls. If the gap exceeds the loss bound, nothing is carried
// over. If it exceeds fresh, the exit record cannot rule out data loss.
func (l snapshot) carryOverSessions(before pollSummary, bound, fresh time.Duration) {
	gap := l.began.Sub(before.began)
	for i, d := range l.unit {
		was, ok := snapshot{unit: before.unit}.byName(d.Database)
		if !d.isInaccessible() || !d.isPrincipal() || !ok || before.run != l.run || !was.isPrincipal() ||
			was.GUID != d.GUID || was.RoleSequence != d.RoleSequence || gap > bound {
			continue
		}
		was.unobserved = was.unobserved || gap > fresh
		was.DatabaseState = d.DatabaseState
		l.unit[i] = was
	}
}
