//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
)

// The agent stores three things in the database: the system ID, which every copy shares, the rows for probe
// commits, and the replication account.

// systemID returns the database's ID, or "" if no agent has assigned one.
func (s *session) systemID(ctx context.Context) (string, error) {
	found, err := s.one(ctx, "select system_id from "+schema+".pair where id = 1")
	if hasCode(err, codeNoTable, codeNoDatabase, codeTableDenied, codeDatabaseDenied) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("query the system ID: %w", err)
	}
	return found["system_id"], nil
}

// hasTables reports whether the agent's tables are complete.
func (s *session) hasTables(ctx context.Context) (bool, error) {
	id, err := s.systemID(ctx)
	if err != nil || id == "" {
		return false, err
	}
	found, err := s.one(ctx, "select count(*) as n from "+schema+".proof where id = ?", rowHeld)
	if hasCode(err, codeNoTable) {
		return false, nil
	}
	return found["n"] == "1", err
}

// prepare creates the agent's tables and the replication account in a database that lacks the tables. It is called
// before commits are held: the mirror may not be there to acknowledge these.
func (e *Engine) prepare(ctx context.Context) error {
	complete, err := e.acting.hasTables(ctx)
	if err != nil {
		return err
	}
	if !complete {
		if err := e.createTables(ctx); err != nil {
			return fmt.Errorf("create the agent's own tables: %w", err)
		}
		if err := e.prepareAccount(ctx, e.acting); err != nil {
			return err
		}
	}
	id, err := e.acting.systemID(ctx)
	if err != nil {
		return err
	}
	return e.writeNote(func(n *note) { n.SystemID = id })
}

func (e *Engine) createTables(ctx context.Context) error {
	if err := e.acting.do(ctx,
		"create database if not exists "+schema,
		"create table if not exists "+schema+".proof (id int primary key, n bigint not null) engine=InnoDB",
		fmt.Sprintf("insert ignore into %s.proof values (%d, 0), (%d, 0), (%d, 0)", schema, rowHeld, rowReset, rowHealth),
		"create table if not exists "+schema+".events_off (event_schema varchar(64), event_name varchar(64), "+
			"primary key (event_schema, event_name)) engine=InnoDB default charset utf8mb4 collate utf8mb4_bin",
		"create table if not exists "+schema+".pair (id int primary key, system_id varchar(64) not null) engine=InnoDB",
	); err != nil {
		return err
	}
	return e.acting.exec(ctx, "insert ignore into "+schema+".pair values (1, ?)",
		cmp.Or(e.readNote().SystemID, e.bornID(), "mariadb-"+rand.Text()))
}

// prepareAccount creates or updates the replication account.
func (e *Engine) prepareAccount(ctx context.Context, s *session) error {
	password, err := e.ownPassword()
	if errors.Is(err, errNoPassword) {
		password, err = e.makePassword()
	}
	if err != nil {
		return err
	}
	// mariadb-install-db creates anonymous accounts, which take precedence over user@'%' for their host. An
	// account for that same host overrides them.
	hosts, err := s.query(ctx, "select host from mysql.global_priv where user = '' union select '%'")
	if err != nil {
		return fmt.Errorf("list the anonymous accounts that would shadow %s: %w", e.cfg.ReplicationUser, err)
	}
	for _, found := range hosts {
		if err := e.prepareAccountOf(ctx, s, found["host"], password); err != nil {
			return err
		}
	}
	return nil
}

func (e *Engine) prepareAccountOf(ctx context.Context, s *session, host, password string) error {
	user := e.cfg.ReplicationUser
	found, err := s.one(ctx, `select count(*) as there,
		coalesce(max(json_value(priv, '$.authentication_string') = password(?)), 0) as same
		from mysql.global_priv where user = ? and host = ?`, password, user, host)
	if err != nil {
		return fmt.Errorf("look for the account %s@%s: %w", user, host, err)
	}
	if found["same"] == "1" {
		return nil
	}
	// Set the password last, because a matching password marks the account as complete. The mirror needs SELECT to
	// read the system ID, and the primary uses this account to poll the mirror's position.
	for _, one := range []struct {
		text   string
		values []any
	}{
		{"create user if not exists ?@? identified by ?", []any{user, host, newPassword()}},
		{"grant replication slave, replica monitor, binlog monitor on *.* to ?@?", []any{user, host}},
		{"grant select on " + schema + ".* to ?@?", []any{user, host}},
		{"alter user ?@? identified by ? password expire never", []any{user, host, password}},
	} {
		if err := s.exec(ctx, one.text, one.values...); err != nil {
			return fmt.Errorf("create the replication account %s@%s: %w", user, host, err)
		}
	}
	return nil
}
