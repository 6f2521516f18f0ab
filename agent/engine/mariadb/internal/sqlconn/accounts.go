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
	Current    bool // it has the password that was passed to Logins
}

// Logins returns the accounts whose names begin with prefix.
func (s *Session) Logins(ctx context.Context, prefix, password string) ([]Login, error) {
	rows, err := s.Query(ctx, unlogged+`select user, host, json_value(priv, '$.access') & ? <> 0 as streams,
		json_value(priv, '$.authentication_string') = password(?) as same
		from mysql.global_priv where locate(?, user) = 1`, privilegeReplicationSlave, password, prefix)
	if err != nil {
		return nil, fmt.Errorf("read the replication accounts: %w", err)
	}
	logins := make([]Login, len(rows))
	for i, r := range rows {
		logins[i] = Login{User: r["user"], Host: r["host"], Streams: r["streams"] == "1", Current: r["same"] == "1"}
	}
	return logins, nil
}

// RevokeStreaming keeps new connections of an account from reading this server's binlog. Open ones are unaffected.
func (s *Session) RevokeStreaming(ctx context.Context, l Login) error {
	return s.Exec(ctx, unlogged+"revoke replication slave on *.* from ?@?", l.User, l.Host)
}

// GrantShowDatabases lets an account list this server's databases, unless it can already.
func (s *Session) GrantShowDatabases(ctx context.Context, user, host string) error {
	found, err := s.QueryRow(ctx, `select json_value(priv, '$.access') & ? = 0 as lacks
		from mysql.global_priv where user = ? and host = ?`, privilegeShowDatabases, user, host)
	if err != nil || found["lacks"] != "1" {
		return err
	}
	return s.Exec(ctx, unlogged+"grant show databases on *.* to ?@?", user, host)
}

var requireClause = regexp.MustCompile(` REQUIRE (SSL|X509|( ?(ISSUER|SUBJECT|CIPHER) '[^']*')+)`)

// GrantStreaming lets an account read this server's binlog, and creates it if necessary. It gets the TLS requirements
// of the account model.
func (s *Session) GrantStreaming(ctx context.Context, l Login, model, password string) error {
	found, err := s.QueryRow(ctx, "show create user ?@?", model, l.Host)
	if err != nil {
		return fmt.Errorf("read the account %s@%s: %w", model, l.Host, err)
	}
	text, values := unlogged+"grant replication slave on *.* to ?@?", []any{l.User, l.Host}
	if !l.Current { // A password policy may forbid setting the same one again.
		text, values = text+" identified by ?", append(values, password)
	}
	for _, definition := range found {
		text += requireClause.FindString(definition)
	}
	if err := s.Exec(ctx, text, values...); err != nil {
		return err
	}
	return s.Exec(ctx, unlogged+"alter user ?@? password expire never", l.User, l.Host)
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
