package workload

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

// PostgresReadOnly is the SQLSTATE with which a standby rejects a write.
const PostgresReadOnly = "25006"

// mariadbReadOnly is ER_OPTION_PREVENTS_STATEMENT.
const mariadbReadOnly = 1290

type postgresSession struct{ conn *pgconn.PgConn }

// ConnectPostgres opens a session with pgx.
func ConnectPostgres(ctx context.Context, config *pgconn.Config) (Session, error) {
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	return postgresSession{conn}, nil
}

func (s postgresSession) Query(ctx context.Context, sql string) ([][]string, error) {
	results, err := s.conn.Exec(ctx, sql).ReadAll()
	if postgresCode(err) == PostgresReadOnly {
		return nil, fmt.Errorf("%w: %w", ErrReadOnly, err)
	}
	var rows [][]string
	for _, result := range results {
		for _, fields := range result.Rows {
			row := make([]string, len(fields))
			for i, field := range fields {
				row[i] = string(field)
			}
			rows = append(rows, row)
		}
	}
	return rows, err
}

func postgresCode(err error) string {
	if reply, ok := errors.AsType[*pgconn.PgError](err); ok {
		return reply.Code
	}
	return ""
}

func (s postgresSession) Cancel(ctx context.Context) error { return s.conn.CancelRequest(ctx) }

// Close has its own short timeout, because the server may be unreachable.
func (s postgresSession) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	_ = s.conn.Close(ctx)
}

type mariadbSession struct {
	pool *sql.DB
	conn *sql.Conn
	id   int64
}

// ConnectMariaDB opens a session, and waits for the server's greeting for as long as ctx lets it.
func ConnectMariaDB(ctx context.Context, config *mysql.Config) (Session, error) {
	config.MultiStatements = true
	config.Logger = &mysql.NopLogger{} // it would log every dropped session
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	s := &mariadbSession{pool: sql.OpenDB(connector)}
	if s.conn, err = s.pool.Conn(ctx); err != nil {
		return nil, errors.Join(err, s.pool.Close())
	}
	if err := s.conn.QueryRowContext(ctx, "select connection_id()").Scan(&s.id); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *mariadbSession) Query(ctx context.Context, sql string) ([][]string, error) {
	rows, err := s.readResults(ctx, sql)
	if reply, ok := errors.AsType[*mysql.MySQLError](err); ok && reply.Number == mariadbReadOnly {
		if _, err := s.conn.ExecContext(ctx, "rollback"); err != nil { // it may have become read-only midway
			return nil, err
		}
		return nil, fmt.Errorf("%w: %w", ErrReadOnly, err)
	}
	return rows, err
}

// readResults waits for the last result, which follows the commit.
func (s *mariadbSession) readResults(ctx context.Context, statement string) ([][]string, error) {
	results, err := s.conn.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer results.Close()
	var rows [][]string
	for more := true; more; more = results.NextResultSet() {
		for results.Next() {
			row, err := scanRow(results)
			if err != nil {
				return nil, err
			}
			rows = append(rows, row)
		}
	}
	// After a cancellation, NextResultSet may return false without an error.
	return rows, errors.Join(results.Err(), ctx.Err())
}

func scanRow(results *sql.Rows) ([]string, error) {
	columns, err := results.Columns()
	if err != nil {
		return nil, err
	}
	values, fields, row := make([]sql.NullString, len(columns)), make([]any, len(columns)), make([]string, len(columns))
	for i := range values {
		fields[i] = &values[i]
	}
	err = results.Scan(fields...)
	for i, v := range values {
		row[i] = v.String
	}
	return row, err
}

func (s *mariadbSession) Cancel(ctx context.Context) error {
	_, err := s.pool.ExecContext(ctx, fmt.Sprint("kill query ", s.id))
	return err
}

func (s *mariadbSession) Close() {
	_ = s.conn.Close()
	_ = s.pool.Close()
}
