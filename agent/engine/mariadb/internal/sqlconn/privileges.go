//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"slices"
	"strconv"
)

// Bits of a global privilege in mysql.global_priv.
const (
	privilegeShowDatabases    = 1 << 14
	privilegeSuper            = 1 << 15
	privilegeReplicationSlave = 1 << 19
	privilegeBinlogMonitor    = 1 << 20
	privilegeReadOnlyAdmin    = 1 << 33
	privilegeBinlogAdmin      = 1 << 36
	privilegeReplicaMonitor   = 1 << 38
)

// account is a user, or a role if it has no host.
type account struct{ user, host string }

// privileged lists the accounts that can commit something which only one host has.
type privileged struct {
	writeOnMirror []string // in spite of read_only
	skipBinlog    []string // with sql_log_bin = 0
}

// privilegedAccounts finds the accounts with such privileges, granted directly or through roles. It leaves out locked
// accounts and the local ones of administrators.
func (s *Session) privilegedAccounts(ctx context.Context, agent string) (privileged, error) {
	entries, err := s.Query(ctx, `select user, host, json_value(priv, '$.access') as access,
		json_value(priv, '$.version_id') as version, json_value(priv, '$.is_role') as role,
		json_value(priv, '$.account_locked') as locked from mysql.global_priv order by 1, 2`)
	if err != nil {
		return privileged{}, fmt.Errorf("read the accounts: %w", err)
	}
	grants, err := s.Query(ctx, "select user, host, role from mysql.roles_mapping")
	if err != nil {
		return privileged{}, fmt.Errorf("read the grants of roles: %w", err)
	}
	access := effectiveAccess(entries, grants)
	var found privileged
	for _, entry := range entries {
		who := account{entry["user"], entry["host"]}
		name := "'" + who.user + "'@'" + who.host + "'"
		if who == (account{user: "PUBLIC"}) {
			name = "every account (PUBLIC)"
		} else if isSet(entry["role"]) || isSet(entry["locked"]) || who.isLocalAdministrator(agent) {
			continue
		}
		if access[who]&privilegeReadOnlyAdmin != 0 {
			found.writeOnMirror = append(found.writeOnMirror, name)
		}
		if access[who]&(privilegeBinlogAdmin|privilegeSuper) != 0 {
			found.skipBinlog = append(found.skipBinlog, name)
		}
	}
	return found, nil
}

func (a account) isLocalAdministrator(agent string) bool {
	return slices.Contains([]string{"root", "mysql", "mariadb.sys", "debian-sys-maint", agent}, a.user) &&
		slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, a.host)
}

// effectiveAccess returns each account's global privileges, with those of all roles that it can assume.
func effectiveAccess(entries, grants []Row) map[account]uint64 {
	const splitVersion = 101100 // SUPER granted by an earlier version includes READ_ONLY ADMIN.
	access := map[account]uint64{}
	for _, entry := range entries {
		bits, _ := strconv.ParseUint(entry["access"], 10, 64) // An entry without the key has no privileges.
		if version, _ := strconv.Atoi(entry["version"]); version < splitVersion && bits&privilegeSuper != 0 {
			bits |= privilegeReadOnlyAdmin
		}
		access[account{entry["user"], entry["host"]}] = bits
	}
	for changed := true; changed; {
		changed = false
		for _, grant := range grants {
			who := account{grant["user"], grant["host"]}
			if more := access[who] | access[account{user: grant["role"]}]; more != access[who] {
				access[who], changed = more, true
			}
		}
	}
	return access
}

// TryPrivileges fails unless the session may run the statements. Each must change nothing, usually because the server
// checks the privilege first and then rejects an argument.
func (s *Session) TryPrivileges(ctx context.Context, statements ...string) error {
	for _, text := range statements {
		err := s.ExecAll(ctx, text)
		if err != nil && !HasCode(err, CodeWrongValue, CodeWrongType, CodeNoConnectionName, CodeCommandFailed) {
			return err
		}
	}
	return nil
}
