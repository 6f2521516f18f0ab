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
func (s *Session) SystemID(ctx context.Context) (string, error) {
	found, err := s.QueryRow(ctx, "select system_id from "+Schema+".pair where id = 1")
	if HasCode(err, CodeNoTable, CodeNoDatabase, CodeTableDenied, CodeDatabaseDenied) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("query the system ID: %w", err)
	}
	return found["system_id"], nil
}

// DatabaseDefaults returns the collation and comment of each user database that the session can see. It omits
// the directories that the server lists although it could not have created them, such as lost+found.
func (s *Session) DatabaseDefaults(ctx context.Context) (map[string]string, error) {
	rows, err := s.Query(ctx, `select schema_name as name,
		trim(concat(default_collation_name, ' ', schema_comment)) as value
		from information_schema.schemata where schema_name not like '#mysql50#%' and schema_name not in `+systemSchemas)
	if err != nil {
		return nil, fmt.Errorf("list the databases: %w", err)
	}
	defaults := map[string]string{}
	for _, found := range rows {
		defaults[found["name"]] = found["value"]
	}
	return defaults, nil
}
