//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// The agent stores four things in the database: the system ID, which every copy shares, the rows for probe commits,
// the list of disabled events, and the replication account. A dump of another pair can replace them all, so the ID in
// the metadata file has precedence over the one in the table.

// tableOptions keep the agent's tables independent of the server's defaults, which may contradict each other.
const tableOptions = " engine=InnoDB page_compressed=0"

// ownTable is one of the agent's tables, and what it must contain.
type ownTable struct {
	name    string
	columns []string // as they begin in SHOW CREATE TABLE
	key     string
	options string

	rows    string // the values to insert
	hasRows string // a condition on all rows that is true if they are there
	args    []any  // of both
	lacks   string // describes the table if they are not
}

func ownTables(systemID string) []ownTable {
	return []ownTable{
		{
			name: sqlconn.Schema + ".proof", columns: []string{"`id` int", "`n` bigint"}, key: "`id`",
			rows:    fmt.Sprintf("(%d, 0), (%d, 0), (%d, 0)", sqlconn.RowHeld, sqlconn.RowReset, sqlconn.RowHealth),
			hasRows: fmt.Sprintf("sum(id in (%d, %d, %d)) = 3", sqlconn.RowHeld, sqlconn.RowReset, sqlconn.RowHealth),
			lacks:   "lacks its rows",
		},
		{
			name: sqlconn.Schema + ".events_off", columns: []string{"`event_schema` varchar(64)", "`event_name` varchar(64)"},
			key: "`event_schema`,`event_name`", options: " default charset utf8mb4 collate utf8mb4_bin",
			hasRows: "count(*) >= 0",
		},
		{
			name: sqlconn.Schema + ".pair", columns: []string{"`id` int", "`system_id` varchar(64)"}, key: "`id`",
			rows: "(1, ?)", hasRows: "sum(id = 1 and binary system_id = ?) = 1", args: []any{systemID},
			lacks: "does not have this pair's ID",
		},
	}
}

// findFault returns what is wrong with the table, or "". It does not wait long for a lock.
func (t ownTable) findFault(ctx context.Context, s *sqlconn.Session) (string, error) {
	const prefix = "set statement lock_wait_timeout = 1 for "
	shown, err := s.QueryRow(ctx, prefix+"show create table "+t.name)
	if err == nil && !t.matches(shown["create table"]) {
		return "was altered", nil
	}
	var found sqlconn.Row
	if err == nil {
		found, err = s.QueryRow(ctx, prefix+"select "+t.hasRows+" as intact from "+t.name, t.args...)
	}
	switch {
	case sqlconn.HasCode(err, sqlconn.CodeNoTable, sqlconn.CodeNoDatabase):
		return "is missing", nil
	case sqlconn.IsLasting(err):
		return fmt.Sprintf("cannot be read (%v)", err), nil
	case err != nil:
		return "", fmt.Errorf("check %s: %w", t.name, err)
	case found["intact"] != "1":
		return t.lacks, nil
	}
	return "", nil
}

// matches reports whether a definition has the table's columns, key and storage engine. The rest may differ, as it
// does between versions of the server.
func (t ownTable) matches(definition string) bool {
	parts := append([]string{"PRIMARY KEY (" + t.key + ")", " ENGINE=InnoDB"}, t.columns...)
	return strings.Count(definition, "\n  `") == len(t.columns) &&
		!slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(definition, part) })
}

// replace creates the table anew. Unlike a change of its rows, that replicates whatever a standby's table looks like.
func (t ownTable) replace(ctx context.Context, s *sqlconn.Session) error {
	err := s.ExecAll(ctx, "create database if not exists "+sqlconn.Schema, fmt.Sprintf(
		"create or replace table %s (%s not null, primary key (%s))%s", t.name, strings.Join(t.columns, " not null, "),
		t.key, tableOptions+t.options))
	if err != nil || t.rows == "" {
		return err
	}
	return s.Exec(ctx, "insert into "+t.name+" values "+t.rows, t.args...)
}

// tableDamage lists the agent's tables that are not as it has written them.
type tableDamage struct {
	tables []ownTable
	faults []string // one clause for each
}

func (d tableDamage) String() string { return strings.Join(d.faults, ", ") }

func findTableDamage(ctx context.Context, s *sqlconn.Session, systemID string) (d tableDamage, err error) {
	for _, t := range ownTables(systemID) {
		fault, err := t.findFault(ctx, s)
		if err != nil {
			return tableDamage{}, err
		}
		if fault != "" {
			d.tables = append(d.tables, t)
			d.faults = append(d.faults, t.name+" "+fault)
		}
	}
	return d, nil
}

func (d tableDamage) repair(ctx context.Context, s *sqlconn.Session) error {
	for _, t := range d.tables {
		if err := t.replace(ctx, s); err != nil {
			return fmt.Errorf("create the agent's table %s: %w", t.name, err)
		}
	}
	return nil
}

// hasDamagedTables reports whether a paired server's tables are known to be damaged.
func (e *Engine) hasDamagedTables(ctx context.Context) bool {
	id := e.inst.ReadMeta().SystemID
	damage, _ := findTableDamage(ctx, e.adminConn, id)
	return id != "" && len(damage.tables) > 0
}

// prepareSchema creates the agent's tables or replaces damaged ones, and gives a new database its ID and the
// replication account. It is called before commits are held: the mirror may not be there to acknowledge these.
func (e *Engine) prepareSchema(ctx context.Context) (err error) {
	known := e.inst.ReadMeta().SystemID
	id := known
	if id == "" {
		if id, err = e.adminConn.SystemID(ctx); err != nil {
			return err
		}
		id = cmp.Or(id, e.inst.InitialSystemID(), "mariadb-"+rand.Text())
	}
	damage, err := findTableDamage(ctx, e.adminConn, id)
	if err == nil {
		err = damage.repair(ctx, e.adminConn)
	}
	if err == nil && known == "" && len(damage.tables) > 0 {
		err = e.prepareAccount(ctx, e.adminConn)
	}
	if err != nil {
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.SystemID = id })
}

// prepareAccount creates the replication account, or restores what was changed.
func (e *Engine) prepareAccount(ctx context.Context, s *sqlconn.Session) error {
	return e.writeAccount(ctx, s, false)
}

// restoreAccount is writeAccount for a primary that accepts writes. It must not grant the privilege to stream while
// updateAccounts revokes it.
func (e *Engine) restoreAccount(ctx context.Context, s *sqlconn.Session, rewrite bool) error {
	e.admission.changing.Lock()
	defer e.admission.changing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	return e.writeAccount(ctx, s, rewrite)
}

// writeAccount is prepareAccount. With rewrite it also writes what is intact here, for the sake of the standbys.
func (e *Engine) writeAccount(ctx context.Context, s *sqlconn.Session, rewrite bool) error {
	password, err := e.inst.ReplicationPassword()
	if errors.Is(err, instance.ErrNoPassword) {
		password, err = e.inst.GeneratePassword()
	}
	if err != nil {
		return err
	}
	logins, err := e.readSharedLogins(ctx, s, password)
	if err != nil {
		return err
	}
	for _, l := range logins {
		if !rewrite && e.isIntact(l) {
			continue
		}
		// A statement that waits for the mirror keeps the account tables locked, and the mirror may need the account.
		acknowledged, err := canCommit(ctx, s)
		if err != nil {
			return err
		}
		l.Current = l.Current && !rewrite
		if err := s.WriteShared(ctx, l, sqlconn.SharedAccount{
			Password: password, Initial: instance.NewPassword(), Streams: !e.inst.ReadMeta().Dedicated, Local: !acknowledged,
		}); err != nil {
			return err
		}
	}
	return nil
}

// readSharedLogins returns the entries that the shared account needs. A missing one has only its user and host.
func (e *Engine) readSharedLogins(ctx context.Context, s *sqlconn.Session, password string) ([]sqlconn.Login, error) {
	present, err := s.Logins(ctx, e.cfg.ReplicationUser, password)
	if err != nil {
		return nil, err
	}
	// mariadb-install-db creates anonymous accounts, which take precedence over user@'%' for their host. An
	// account for that same host overrides them.
	hosts, err := s.Query(ctx, "select host from mysql.global_priv where user = '' union select '%'")
	if err != nil {
		return nil, fmt.Errorf("list the anonymous accounts that would shadow %s: %w", e.cfg.ReplicationUser, err)
	}
	logins := make([]sqlconn.Login, len(hosts))
	for i, found := range hosts {
		logins[i] = sqlconn.Login{User: e.cfg.ReplicationUser, Host: found["host"]}
		for _, l := range present {
			if l.User == logins[i].User && l.Host == logins[i].Host {
				logins[i] = l
			}
		}
	}
	return logins, nil
}

func (e *Engine) isIntact(l sqlconn.Login) bool {
	return l.Current && l.Open && l.Monitors && (l.Streams || e.inst.ReadMeta().Dedicated)
}

// canCommit reports whether a commit would complete now: it waits for no mirror, or one is connected.
func canCommit(ctx context.Context, s *sqlconn.Session) (bool, error) {
	found, err := s.QueryRow(ctx, "select @@global.rpl_semi_sync_master_enabled as held")
	if err != nil || found["held"] != "1" {
		return err == nil, err
	}
	status, err := s.SemiSyncStatus(ctx)
	return status.Clients > 0, err
}
