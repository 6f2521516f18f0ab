//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// When all connections are taken, including the reserved ones, the engine connects as a logical WAL sender. These have
// their own limit and accept ordinary SQL. Otherwise a restart of the agent or the server during a connection storm
// would leave the server uncontrolled.

// CodeTooMany is PostgreSQL's too_many_connections.
const CodeTooMany = "53300"

// FallbackKey marks such a connection. It understands the simple protocol only.
const FallbackKey = "side door"

// ConnectAsWALSender opens a logical replication connection for use with Query.
func ConnectAsWALSender(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	cfg = cfg.Copy()
	cfg.RuntimeParams["replication"] = "database"
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("every connection is taken, and no replication connection is available: %w", err)
	}
	conn.CustomData()[FallbackKey] = true
	return conn, nil
}

// queryPlain is query for such a connection.
func queryPlain(ctx context.Context, conn *pgconn.PgConn, sql string, args []string) ([]Row, error) {
	var filled []string
	for i := len(args); i > 0; i-- { // $10 before $1, because the first match is used
		filled = append(filled, "$"+strconv.Itoa(i), Literal(args[i-1]))
	}
	results, err := conn.Exec(ctx, strings.NewReplacer(filled...).Replace(sql)).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("query the server: %w", err)
	}
	var rows []Row
	for _, result := range results {
		for _, row := range result.Rows {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// Literal quotes a string for a session with standard_conforming_strings on.
func Literal(value string) string { return "'" + strings.ReplaceAll(value, "'", "''") + "'" }
