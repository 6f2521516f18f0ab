//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"regexp"
	"strings"
)

// unlogged is the prefix of an account change that stays on this server. Without a binlog entry it waits for no
// mirror, and is no errant transaction on a replica. The timeout is for a backup's lock.
const unlogged = "set statement sql_log_bin = 0, lock_wait_timeout = 1 for "

// Login is one entry of the server's account table.
type Login struct {
	User, Host string
	Streams    bool // it has the privilege REPLICATION SLAVE
	Monitors   bool // it has monitorPrivileges, and may read the agent's tables
	Current    bool // it has the password that was passed to Logins, and that has not expired
	Open       bool // it is not locked, and its password never expires
}

// monitorPrivileges let an agent poll another host's position. Only agents of earlier releases list its databases.
const (
	monitorPrivileges = "replica monitor, binlog monitor, show databases"
	monitorBits       = uint64(privilegeReplicaMonitor | privilegeBinlogMonitor | privilegeShowDatabases)
)

// Logins returns the accounts whose names begin with prefix.
func (s *Session) Logins(ctx context.Context, prefix, password string) ([]Login, error) {
	rows, err := s.Query(ctx, unlogged+`select user, host, json_value(priv, '$.access') & ? <> 0 as streams,
		~json_value(priv, '$.access') & ? = 0 and exists (select 1 from mysql.db d
			where d.user = g.user and d.host = g.host and d.db = ? and d.select_priv = 'Y') as monitors,
		json_value(priv, '$.authentication_string') = password(?) and
			not json_value(priv, '$.password_last_changed') <=> '0' as same,
		json_value(priv, '$.account_locked') as locked, json_value(priv, '$.password_lifetime') as lifetime
		from mysql.global_priv g where locate(?, user) = 1`,
		privilegeReplicationSlave, monitorBits, Schema, password, prefix)
	if err != nil {
		return nil, fmt.Errorf("read the replication accounts: %w", err)
	}
	logins := make([]Login, len(rows))
	for i, r := range rows {
		logins[i] = Login{
			User: r["user"], Host: r["host"], Streams: r["streams"] == "1", Monitors: r["monitors"] == "1",
			Current: r["same"] == "1", Open: !isSet(r["locked"]) && r["lifetime"] == "0",
		}
	}
	return logins, nil
}

// isSet reads a Boolean of mysql.global_priv, whose text depends on the server's version.
func isSet(value string) bool { return value == "1" || value == "true" }

// openAccount also clears the count of wrong passwords, by which max_password_errors blocks an account.
const openAccount = " password expire never account unlock"

// SharedAccount is the wanted state of the account with which agents query each other's servers.
type SharedAccount struct {
	Password string
	// Initial is a random password for the account until it has its privileges.
	Initial string
	Streams bool
	// Local keeps the change out of the binlog.
	Local bool
}

// WriteShared creates or restores the shared account, and keeps its TLS requirements and resource limits. The
// statements succeed on a replica whether or not that has the account.
func (s *Session) WriteShared(ctx context.Context, l Login, want SharedAccount) error {
	prefix := ""
	privileges := monitorPrivileges
	if want.Local {
		prefix = unlogged
	}
	if want.Streams {
		privileges += ", replication slave"
	}
	alter := "alter user ?@?"
	values := []any{l.User, l.Host}
	if !l.Current { // A password policy may forbid setting the same one again.
		alter = alter + " identified by ?"
		values = append(values, want.Password)
	}
	for _, one := range []struct {
		text   string
		values []any
	}{
		{"create user if not exists ?@? identified by ?", []any{l.User, l.Host, want.Initial}},
		{"grant " + privileges + " on *.* to ?@?", []any{l.User, l.Host}},
		{"grant select on " + Schema + ".* to ?@?", []any{l.User, l.Host}},
		{alter + openAccount, values},
	} {
		if err := s.Exec(ctx, prefix+one.text, one.values...); err != nil {
			return fmt.Errorf("write the replication account %s@%s: %w", l.User, l.Host, err)
		}
	}
	return nil
}

// TryMonitoring fails if the session may not run the queries with which an agent polls or joins this server.
func (s *Session) TryMonitoring(ctx context.Context) error {
	for _, text := range []string{
		"show slave 'witness dry run' status",
		"set statement lock_wait_timeout = 0 for select 1 from " + Schema + ".pair limit 0",
	} {
		// The server's own agent reports a missing table.
		if _, err := s.Query(ctx, text); HasCode(err, CodeNoPrivilege, CodeTableDenied, CodeDatabaseDenied) {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}
	return nil
}

// RevokeStreaming keeps new connections of an account from reading this server's binlog. Open ones are unaffected.
func (s *Session) RevokeStreaming(ctx context.Context, l Login) error {
	return s.Exec(ctx, unlogged+"revoke replication slave on *.* from ?@?", l.User, l.Host)
}

var requireClause = regexp.MustCompile(` REQUIRE (SSL|X509|( ?(ISSUER|SUBJECT|CIPHER) '[^']*')+)`)

// GrantStreaming lets an account read this server's binlog, and creates it if necessary. It gets the TLS requirements
// of the account model.
func (s *Session) GrantStreaming(ctx context.Context, l Login, model, password string) error {
	found, err := s.QueryRow(ctx, "show create user ?@?", model, l.Host)
	if err != nil {
		return fmt.Errorf("read the account %s@%s: %w", model, l.Host, err)
	}
	text := unlogged + "grant replication slave on *.* to ?@?"
	values := []any{l.User, l.Host}
	if !l.Current { // A password policy may forbid setting the same one again.
		text = text + " identified by ?"
		values = append(values, password)
	}
	for _, definition := range found {
		text += requireClause.FindString(definition)
	}
	if err := s.Exec(ctx, text, values...); err != nil {
		return err
	}
	return s.Exec(ctx, unlogged+"alter user ?@?"+openAccount, l.User, l.Host)
}

// MayStream reports whether the session's account has the privilege REPLICATION SLAVE.
func (s *Session) MayStream(ctx context.Context) (bool, error) {
	grants, err := s.Query(ctx, "show grants")
	for _, grant := range grants {
		for _, text := range grant {
			privileges, _, global := strings.Cut(text, " ON *.* TO ")
			if global && (strings.Contains(privileges+",", "REPLICATION SLAVE,") || privileges == "GRANT ALL PRIVILEGES") {
				return true, nil
			}
		}
	}
	return false, err
}
