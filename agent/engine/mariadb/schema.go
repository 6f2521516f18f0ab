//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// The agent stores three things in the database: the system ID, which every copy shares, the rows for probe
// commits, and the replication account.

// prepareSchema creates the agent's tables and the replication account in a database that lacks the tables. It is
// called before commits are held: the mirror may not be there to acknowledge these.
func (e *Engine) prepareSchema(ctx context.Context) error {
	complete, err := e.adminConn.HasTables(ctx)
	if err != nil {
		return err
	}
	if !complete {
		if err := e.createTables(ctx); err != nil {
			return fmt.Errorf("create the agent's own tables: %w", err)
		}
		if err := e.prepareAccount(ctx, e.adminConn); err != nil {
			return err
		}
	}
	id, err := e.adminConn.SystemID(ctx)
	if err != nil {
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.SystemID = id })
}

// tableOptions keep the agent's tables independent of the server's defaults, which may contradict each other.
const tableOptions = " engine=InnoDB page_compressed=0"

func (e *Engine) createTables(ctx context.Context) error {
	if err := e.adminConn.ExecAll(ctx,
		"create database if not exists "+sqlconn.Schema,
		"create table if not exists "+sqlconn.Schema+".proof (id int primary key, n bigint not null)"+tableOptions,
		fmt.Sprintf("insert ignore into %s.proof values (%d, 0), (%d, 0), (%d, 0)", sqlconn.Schema, sqlconn.RowHeld,
			sqlconn.RowReset, sqlconn.RowHealth),
		"create table if not exists "+sqlconn.Schema+".events_off (event_schema varchar(64), event_name varchar(64), "+
			"primary key (event_schema, event_name))"+tableOptions+" default charset utf8mb4 collate utf8mb4_bin",
		"create table if not exists "+sqlconn.Schema+
			".pair (id int primary key, system_id varchar(64) not null)"+tableOptions,
	); err != nil {
		return err
	}
	return e.adminConn.Exec(ctx, "insert ignore into "+sqlconn.Schema+".pair values (1, ?)",
		cmp.Or(e.inst.ReadMeta().SystemID, e.inst.InitialSystemID(), "mariadb-"+rand.Text()))
}

// prepareAccount creates or updates the replication account.
func (e *Engine) prepareAccount(ctx context.Context, s *sqlconn.Session) error {
	password, err := e.inst.ReplicationPassword()
	if errors.Is(err, instance.ErrNoPassword) {
		password, err = e.inst.GeneratePassword()
	}
	if err != nil {
		return err
	}
	// mariadb-install-db creates anonymous accounts, which take precedence over user@'%' for their host. An
	// account for that same host overrides them.
	hosts, err := s.Query(ctx, "select host from mysql.global_priv where user = '' union select '%'")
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

func (e *Engine) prepareAccountOf(ctx context.Context, s *sqlconn.Session, host, password string) error {
	user := e.cfg.ReplicationUser
	found, err := s.QueryRow(ctx, `select count(*) as there,
		coalesce(max(json_value(priv, '$.authentication_string') = password(?)), 0) as same
		from mysql.global_priv where user = ? and host = ?`, password, user, host)
	if err != nil {
		return fmt.Errorf("look for the account %s@%s: %w", user, host, err)
	}
	if found["same"] == "1" {
		return s.GrantShowDatabases(ctx, user, host) // Earlier releases did not.
	}
	privileges := "replica monitor, binlog monitor, show databases"
	if !e.inst.ReadMeta().Dedicated {
		privileges += ", replication slave"
	}
	// Set the password last, because a matching password marks the account as complete. The mirror needs SELECT to
	// read the system ID, and the primary uses this account to poll the mirror's position.
	for _, one := range []struct {
		text   string
		values []any
	}{
		{"create user if not exists ?@? identified by ?", []any{user, host, instance.NewPassword()}},
		{"grant " + privileges + " on *.* to ?@?", []any{user, host}},
		{"grant select on " + sqlconn.Schema + ".* to ?@?", []any{user, host}},
		{"alter user ?@? identified by ? password expire never", []any{user, host, password}},
	} {
		if err := s.Exec(ctx, one.text, one.values...); err != nil {
			return fmt.Errorf("create the replication account %s@%s: %w", user, host, err)
		}
	}
	return nil
}
