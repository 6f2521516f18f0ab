package mirroring

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// roleSwitchTimeout is how long partners may be disconnected during a role switch, which restarts the session. A
// principal that was a connected mirror within this time got its role by such a switch.
const roleSwitchTimeout = 2 * time.Second

// opening is a database that Promote let clients write to.
type opening struct {
	Database string `json:"database"`
	Sequence int32  `json:"role_sequence"`
}

// proof is the state of a mirror's session when it was last connected.
type proof struct {
	Database string `json:"database"`
	State    string `json:"state"` // the last state other than DISCONNECTED
	Safety   string `json:"safety"`
	Sequence int32  `json:"role_sequence"`
	Started  string `json:"instance_started"`
}

// proofsAfter returns the proofs updated from a snapshot. A disconnected session keeps its proof, because its
// current state does not show how complete the copy is.
func proofsAfter(l snapshot, before map[string]proof) map[string]proof {
	after := map[string]proof{}
	for _, d := range l.unit {
		switch {
		case !d.isMirror():
		case d.State == sqlserver.StateDisconnected:
			if p, ok := before[d.GUID]; ok {
				after[d.GUID] = p
			}
		default:
			after[d.GUID] = proof{d.Database, d.State, d.Safety, d.RoleSequence, l.started}
		}
	}
	return after
}

// sameProofs reports whether the proofs are unchanged.
func sameProofs(a, b map[string]proof) bool { return maps.Equal(a, b) }

// unitLossRisk returns why promoting the unit here could lose commits, or "". Databases that are already
// principal here need no proof.
func unitLossRisk(l snapshot, proofs map[string]proof) string {
	if len(l.unit) == 0 {
		return "no database of this instance is mirrored"
	}
	for _, d := range l.unit {
		if why := databaseLossRisk(d, l.started, proofs); why != "" {
			return why
		}
	}
	return ""
}

// databaseLossRisk is unitLossRisk for one database.
func databaseLossRisk(d database, started string, proofs map[string]proof) string {
	switch {
	case !d.mirrored && d.DatabaseState == "":
		return d.Database + " is not on this instance"
	case !d.mirrored:
		return d.Database + " is not mirrored"
	case d.isPrincipal():
		return ""
	case d.isInaccessible():
		return d.Database + " is " + d.DatabaseState
	case !d.isMirror():
		return fmt.Sprintf("%s has the unknown role %q", d.Database, d.Role)
	case d.Witness != "":
		return fmt.Sprintf("%s has a SQL Server witness, %s, which prevents forced service: run ALTER DATABASE %s SET "+
			"WITNESS OFF on the principal, or use the engine sqlserver-rescue", d.Database, d.Witness, d.Database)
	case d.State != sqlserver.StateSynchronized && d.State != sqlserver.StateDisconnected:
		return fmt.Sprintf("%s is %s", d.Database, d.State)
	}
	p, ok := proofs[d.GUID]
	switch {
	case !ok:
		return d.Database + " was never seen synchronized since it became a mirror"
	case p.Started != started:
		return fmt.Sprintf("this instance was restarted after %s was last seen synchronized, so its copy may be older "+
			"than the primary's", d.Database)
	case p.Sequence != d.RoleSequence:
		return fmt.Sprintf("the roles of %s were exchanged after it was last seen synchronized", d.Database)
	case p.State != sqlserver.StateSynchronized:
		return fmt.Sprintf("%s was %s when its partner was last connected", d.Database, p.State)
	case p.Safety != sqlserver.SafetyIsFull:
		return fmt.Sprintf("%s has SAFETY %s: commits did not wait for this copy", d.Database, p.Safety)
	}
	return ""
}

// isOpened reports whether Promote has opened the database in its current role.
func isOpened(d database, m stored) bool {
	o, ok := m.Opened[d.GUID]
	return ok && d.isPrincipal() && o.Sequence == d.RoleSequence
}

// roleOf returns the role to report to the agent, and the step in progress. joining is true while Follow demotes
// a former principal, during which the agent keeps the host fenced.
func roleOf(l snapshot, m stored, joining bool) (engine.Role, string) {
	principals := l.namesWhere(database.isPrincipal)
	switch {
	case len(l.namesWhere(database.isStandalone)) > 0:
		return engine.RolePrimary, "" // an unmirrored database accepts writes
	case len(principals) == 0:
		return engine.RoleMirror, ""
	case !m.Managed:
		return engine.RolePrimary, "" // it was principal before the agent managed it
	}
	for _, d := range l.unit {
		if isOpened(d, m) {
			if l.isSplit() || (len(principals) == len(l.unit) && len(l.namesWhere(unopenedPrincipal(m))) == 0) {
				return engine.RolePrimary, ""
			}
		}
	}
	switch {
	case joining:
		return engine.RoleMirror, fmt.Sprintf("principal of %s, becoming a mirror", countDatabases(principals))
	case len(l.namesWhere(isolatedPrincipal(l))) > 0:
		return engine.RolePrimary, ""
	default:
		return engine.RoleMirror, fmt.Sprintf("principal of %s, waiting for the witness", countDatabases(principals))
	}
}

// isolatedPrincipal matches disconnected principals, except during a role switch.
func isolatedPrincipal(l snapshot) func(database) bool {
	return func(d database) bool {
		return d.isPrincipal() && !d.Connected() && l.began.Sub(l.joined[d.GUID]) > roleSwitchTimeout
	}
}

// notPromotable returns why the unit should not be promoted, or "". A disconnected principal that Promote did not
// open may be stale, because its partner may have taken over. The agent ignores this result if the witness's
// record names this host.
func notPromotable(l snapshot, m stored, joining bool) string {
	if why := unitLossRisk(l, m.Proofs); why != "" {
		return why
	}
	unopened := snapshot{unit: slices.DeleteFunc(slices.Clone(l.unit),
		func(d database) bool { return !unopenedPrincipal(m)(d) })}
	switch {
	case !m.Managed || len(unopened.unit) == 0:
		return ""
	case joining:
		return "it is being made a mirror"
	}
	if old := unopened.namesWhere(isolatedPrincipal(l)); len(old) > 0 {
		return joinNames(old) + " came up as principal and has no partner, which may have gone on without it"
	}
	return ""
}

// unopenedPrincipal matches principals that the witness has not confirmed.
func unopenedPrincipal(m stored) func(database) bool {
	return func(d database) bool { return d.isPrincipal() && !isOpened(d, m) }
}

func countDatabases(list []string) string {
	if len(list) == 1 {
		return "1 database"
	}
	return fmt.Sprintf("%d databases", len(list))
}
