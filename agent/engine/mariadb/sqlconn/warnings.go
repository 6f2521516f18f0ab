//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
)

// ReadOnlyBypassRemedy is the remedy for accounts that read_only does not stop.
const ReadOnlyBypassRemedy = "revoke READ_ONLY ADMIN, which ALL PRIVILEGES ON *.* includes, from applications, " +
	"their roles and the definers of procedures"

// AccountWarnings names the accounts that can commit rows which only one host has.
func (s *Session) AccountWarnings(ctx context.Context, agent string) ([]engine.Warning, error) {
	accounts, err := s.privilegedAccounts(ctx, "", agent)
	return accounts.listWarnings(), err
}

// PrimaryAccountWarnings is AccountWarnings without [Session.RemoteWriters]. Each standby reports those itself, for as
// long as it keeps readers out.
func (s *Session) PrimaryAccountWarnings(ctx context.Context, agent string) ([]engine.Warning, error) {
	accounts, err := s.privilegedAccounts(ctx, "", agent)
	accounts.writeOnMirror = slices.DeleteFunc(accounts.writeOnMirror, func(name string) bool {
		return slices.Contains(accounts.writeRemotely, name)
	})
	accounts.writeRemotely = nil
	return accounts.listWarnings(), err
}

func (accounts privileged) listWarnings() (list []engine.Warning) {
	if who := accounts.writeOnMirror; len(who) > 0 {
		effect := "and the primary would lack those rows"
		if len(accounts.writeRemotely) > 0 {
			effect = "so the role endpoints and the kernel fence, where it is used, keep readers off the standbys"
		}
		list = append(list, warning.ReadOnlyBypass.With(
			engine.JoinFew(who)+" may write on a standby despite read_only, "+effect, ReadOnlyBypassRemedy))
	}
	if who := accounts.skipBinlog; len(who) > 0 {
		list = append(list, warning.BinlogBypass.With(
			engine.JoinFew(who)+" may switch the binary log off (sql_log_bin), and the mirror would lack those rows",
			"revoke BINLOG ADMIN and SUPER from applications and their roles"))
	}
	return list
}

// systemSchemas are the server's and the agent's, as a list for a statement.
const systemSchemas = "('mysql', 'information_schema', 'performance_schema', 'sys', '" + Schema + "')"

// TableWarnings reports non-transactional tables, in which unacknowledged changes cannot be rolled back.
func (s *Session) TableWarnings(ctx context.Context) ([]engine.Warning, error) {
	rows, err := s.Query(ctx, `set statement max_statement_time = 20 for
		select concat(table_schema, '.', table_name) as name, engine from information_schema.tables
		where table_type in ('BASE TABLE', 'SYSTEM VERSIONED', 'SEQUENCE') and engine is not null and engine <> 'InnoDB'
		and table_schema not in `+systemSchemas+` order by 1`)
	if err != nil {
		return nil, fmt.Errorf("list the tables: %w", err)
	}
	if len(rows) == 0 {
		return nil, nil
	}
	var names []string
	for _, found := range rows {
		names = append(names, found["name"]+" ("+found["engine"]+")")
	}
	return []engine.Warning{warning.NonTransactionalTables.With(
		"tables without transactions may lose or keep rows in a failover: "+engine.JoinFew(names),
		"convert them with ALTER TABLE ... ENGINE=InnoDB")}, nil
}
