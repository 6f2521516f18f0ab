//go:build linux

package sqlconn

import (
	"context"
	"fmt"
)

// Schema is the agent's database. It is replicated like any other.
const Schema = "witness_agent"

// Rows of the probe table. Each kind of probe has its own, because a waiting commit keeps its row locked.
const (
	RowHeld   = 1
	RowReset  = 2
	RowHealth = 3
)

// TouchRow commits a change of one row. prefix may set variables for the statement.
func (s *Session) TouchRow(ctx context.Context, id int, prefix string) error {
	return s.Exec(ctx, prefix+"update "+Schema+".proof set n = n + 1 where id = ?", id)
}

// SystemID returns the database's ID, or "" if no agent has assigned one.
func (s *Session) SystemID(ctx context.Context) (string, error) { return s.querySystemID(ctx, "") }

// SystemIDWithoutWaiting is SystemID, but fails with CodeLockTimeout if another session has locked the table.
func (s *Session) SystemIDWithoutWaiting(ctx context.Context) (string, error) {
	return s.querySystemID(ctx, "set statement lock_wait_timeout = 0 for ")
}

func (s *Session) querySystemID(ctx context.Context, prefix string) (string, error) {
	found, err := s.QueryRow(ctx, prefix+"select system_id from "+Schema+".pair where id = 1")
	if HasCode(err, CodeNoTable, CodeNoDatabase, CodeTableDenied, CodeDatabaseDenied) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("query the system ID: %w", err)
	}
	return found["system_id"], nil
}
