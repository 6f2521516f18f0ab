//go:build linux

package checks

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// RewindFunctions returns the functions that pg_rewind calls on the primary.
func RewindFunctions() []string {
	return []string{"pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)",
		"pg_read_binary_file(text)", "pg_read_binary_file(text, bigint, bigint, boolean)"}
}

// ErrRewindDenied means that the replication role can log in, but lacks a privilege that pg_rewind needs.
var ErrRewindDenied = errors.New("the role lacks a privilege")

// TryRewind calls each of [RewindFunctions]. A rewind also needs a checkpoint, which would cost too much to try.
func (s RejoinSource) TryRewind(ctx context.Context) error {
	rows, err := sqlconn.Query(ctx, s.Conn, `select pg_has_role('pg_checkpoint', 'usage'),
		(select count(*) from pg_ls_dir('.', true, false)), pg_stat_file('PG_VERSION', true),
		pg_read_binary_file('PG_VERSION'), pg_read_binary_file('PG_VERSION', 0, 1, true)`)
	switch {
	case sqlconn.HasCode(err, sqlconn.CodeForbidden):
		return fmt.Errorf("%w: %w", ErrRewindDenied, err)
	case err == nil && !rows[0].Bool(0):
		return fmt.Errorf("%w: it is not a member of pg_checkpoint", ErrRewindDenied)
	}
	return err
}

// SenderWarnings reports a primary that has too few WAL senders for a base backup. That takes two, of which the standby
// frees one. They are counted, because trying would take them from others.
func SenderWarnings(ctx context.Context, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	rows, err := ask(ctx, `select where not pg_is_in_recovery() and current_setting('max_wal_senders')::int <= greatest(1,
		(select count(*) from pg_stat_replication where application_name not like '`+sqlconn.AgentName+`%'))`)
	if len(rows) == 0 {
		return nil, err
	}
	return []engine.Warning{warning.RejoinRefused.With("no WAL sender is free, so a standby could not be cloned",
		"raise max_wal_senders on every host")}, nil
}
