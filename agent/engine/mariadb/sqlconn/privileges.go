//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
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
	writeOnMirror []string // in spite of read_only; also procedures that run as such an account
	writeRemotely []string // those of writeOnMirror that another host can use
	skipBinlog    []string // with sql_log_bin = 0
}

// noLockWait keeps a frequent query from queuing behind a change of the tables that it reads.
const noLockWait = "set statement lock_wait_timeout = 0 for "

// RemoteWriters names the accounts and procedures with which a client on another host can write despite read_only.
func (s *Session) RemoteWriters(ctx context.Context) ([]string, error) {
	found, err := s.privilegedAccounts(ctx, noLockWait, "")
	return found.writeRemotely, err
}

// CountPrivilegeChanges counts the statements, also replicated ones, that may have changed the result of RemoteWriters.
// The server counts a statement when it begins. The cost does not depend on the number of accounts.
func (s *Session) CountPrivilegeChanges(ctx context.Context) (count int64, err error) {
	counters, err := s.Query(ctx, `show global status where variable_name in ('Com_grant', 'Com_grant_role',
		'Com_revoke', 'Com_revoke_all', 'Com_revoke_role', 'Com_create_user', 'Com_alter_user', 'Com_rename_user',
		'Com_drop_user', 'Com_create_role', 'Com_drop_role', 'Com_create_procedure', 'Com_alter_procedure',
		'Com_drop_procedure', 'Com_create_package_body', 'Com_drop_package', 'Com_drop_package_body', 'Com_drop_db',
		'Com_flush')`)
	if err != nil {
		return 0, fmt.Errorf("count the changes of privileges: %w", err)
	}
	for _, counter := range counters {
		count += counter.number("value")
	}
	return count, nil
}

// privilegedAccounts finds the accounts with such privileges, granted directly, through roles or as a proxy. It leaves
// out locked accounts and the local ones of administrators. prefix may set variables for each statement.
func (s *Session) privilegedAccounts(ctx context.Context, prefix, agent string) (privileged, error) {
	entries, err := s.Query(ctx, prefix+`select user, host, json_value(priv, '$.access') as access,
		json_value(priv, '$.version_id') as version, json_value(priv, '$.is_role') as role,
		json_value(priv, '$.account_locked') as locked from mysql.global_priv order by 1, 2`)
	if err != nil {
		return privileged{}, fmt.Errorf("read the accounts: %w", err)
	}
	grants, err := s.Query(ctx, prefix+`select user, host, role as from_user, '' as from_host from mysql.roles_mapping
		union all select user, host, proxied_user, proxied_host from mysql.proxies_priv`)
	if err != nil {
		return privileged{}, fmt.Errorf("read the grants of roles and proxies: %w", err)
	}
	// A procedure commits with its definer's privileges. Functions, triggers and views commit with the caller's.
	procedures, err := s.Query(ctx, prefix+`select db, name, definer from mysql.proc
		where db not in ('mysql', 'sys') and type in ('PROCEDURE', 'PACKAGE BODY') and security_type = 'DEFINER'`)
	if err != nil {
		return privileged{}, fmt.Errorf("read the procedures: %w", err)
	}
	return findPrivileged(entries, grants, procedures, agent), nil
}

func findPrivileged(entries, grants, procedures []Row, agent string) (found privileged) {
	access := effectiveAccess(entries, grants)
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
			if !who.isLocal() {
				found.writeRemotely = append(found.writeRemotely, name)
			}
		}
		if access[who]&(privilegeBinlogAdmin|privilegeSuper) != 0 {
			found.skipBinlog = append(found.skipBinlog, name)
		}
	}
	for _, procedure := range procedures {
		user, host, _ := strings.CutLast(procedure["definer"], "@")
		if access[account{user, host}]&privilegeReadOnlyAdmin != 0 {
			name := "the procedure " + procedure["db"] + "." + procedure["name"]
			found.writeOnMirror = append(found.writeOnMirror, name)
			found.writeRemotely = append(found.writeRemotely, name)
		}
	}
	return found
}

func (a account) isLocal() bool {
	return slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, a.host)
}

func (a account) isLocalAdministrator(agent string) bool {
	return a.isLocal() && slices.Contains([]string{"root", "mysql", "mariadb.sys", "debian-sys-maint", agent}, a.user)
}

// effectiveAccess returns each account's global privileges, with those of all roles and accounts that it can assume.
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
			from := account{grant["from_user"], grant["from_host"]}
			more := access[who] | access[from]
			if from.user == "" { // It may be the proxy of any account.
				more |= privilegeReadOnlyAdmin
			}
			if more != access[who] {
				access[who] = more
				changed = true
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
