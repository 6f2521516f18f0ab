//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// When clients have taken every connection, superusers' own included, the engine comes in by the side: places for
// replication are counted apart from those of clients, and a connection for logical replication takes ordinary
// statements too. Otherwise a restart of the agent, or of the server, in a storm of connections would leave a
// server that nobody governs.

// CodeTooMany is PostgreSQL's too_many_connections.
const CodeTooMany = "53300"

// FallbackKey marks such a connection. It understands the simple protocol only.
const FallbackKey = "side door"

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
	for i := len(args); i > 0; i-- { // $10 before $1: the first that fits is taken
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

func Literal(value string) string { return "'" + strings.ReplaceAll(value, "'", "''") + "'" }
