package recipe

import (
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// Permissions returns the server permissions that the agent's login needs in a mode. It needs the same on both
// partners and on the configuration-only replica. Mirroring needs sysadmin instead: see NeedsSysadmin.
func Permissions(mode sqlserver.Mode) []tsql.Permission {
	needed := []tsql.Permission{tsql.ViewServerState, tsql.ViewAnyDefinition, tsql.AlterAnyDatabase}
	if mode == sqlserver.ModeAvailability {
		needed = append(needed, tsql.AlterAnyAvailabilityGroup)
	}
	return needed
}

// NeedsSysadmin reports whether a mode needs sysadmin, without which sys.database_mirroring hides a mirror's
// columns.
func NeedsSysadmin(mode sqlserver.Mode) bool { return mode == sqlserver.ModeMirroring }

// Grants returns the statements that give a login what it needs in a mode, apart from the permissions that it has.
func Grants(mode sqlserver.Mode, login string, has []tsql.Permission) []tsql.Statement {
	if NeedsSysadmin(mode) {
		return []tsql.Statement{tsql.AddSysadmin(login)}
	}
	var grants []tsql.Statement
	for _, p := range Permissions(mode) {
		if !slices.Contains(has, p) {
			grants = append(grants, tsql.GrantServer(p, login))
		}
	}
	return grants
}

// SID derives a SQL login's SID from its name, so that it is the same on every instance without being copied. A
// database knows its users by SID, and would otherwise not know the agent after a failover. create-login.sql computes
// the same value for an ASCII name.
func SID(login string) []byte {
	sum := sha256.Sum256([]byte("witnessd login " + strings.ToLower(login)))
	return sum[:16]
}
