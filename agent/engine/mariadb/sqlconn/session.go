//go:build linux

package sqlconn

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
)

// Row maps lower-case column names to values. NULL is "".
type Row map[string]string

// Session is a single persistent connection. It stays open because the server may have no free connection in an
// emergency.
type Session struct {
	db        *sql.DB
	id        atomic.Value // string: the connection's id in the process list
	serverPID atomic.Int64 // of the local server that gave the id
	quiet     bool
}

// SetQuiet keeps a session that only polls or probes out of the general log. Call it before the first statement.
func (s *Session) SetQuiet() { s.quiet = true }

// Func is work that needs a session.
type Func func(context.Context, *Session) error

// nopLogger keeps the driver from writing to the agent's standard error: every error comes back to its caller as well.
type nopLogger struct{}

func (nopLogger) Print(...any) {}

// Open prepares a session, which connects when it is first used. settings follow the common ones.
func Open(cfg *mysql.Config, settings ...string) (*Session, error) {
	cfg.InterpolateParams = true
	cfg.Logger = nopLogger{}
	plain, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, fmt.Errorf("prepare a connection: %w", err)
	}
	s := &Session{}
	s.db = sql.OpenDB(connector{Connector: plain, session: s, settings: append(sessionSettings(), settings...)})
	s.db.SetMaxOpenConns(1)
	return s, nil
}

// Disconnect closes the session's connection if it is idle. The next statement opens another.
func (s *Session) Disconnect() {
	s.db.SetMaxIdleConns(0)
	s.db.SetMaxIdleConns(1)
}

// InUse reports whether a statement is running.
func (s *Session) InUse() bool { return s.db.Stats().InUse > 0 }

// SetServerPID records the local server process that a new connection has reached, and clears the old connection's ID.
func (s *Session) SetServerPID(pid int) {
	s.id.Store("")
	s.serverPID.Store(int64(pid))
}

// ConnectionKey identifies the current connection, even across server restarts.
func (s *Session) ConnectionKey() string { return fmt.Sprint(s.serverPID.Load(), "/", s.id.Load()) }

// Close closes the session permanently.
func (s *Session) Close() { _ = s.db.Close() }

// Query returns all rows of a statement.
func (s *Session) Query(ctx context.Context, text string, args ...any) ([]Row, error) {
	rows, err := s.db.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, classifyError(ctx, err)
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return nil, classifyError(ctx, err)
	}
	var all []Row
	for rows.Next() {
		values := make([]sql.NullString, len(names))
		places := make([]any, len(names))
		for i := range values {
			places[i] = &values[i]
		}
		if err := rows.Scan(places...); err != nil {
			return nil, classifyError(ctx, err)
		}
		found := Row{}
		for i, name := range names {
			found[strings.ToLower(name)] = values[i].String
		}
		all = append(all, found)
	}
	return all, classifyError(ctx, rows.Err())
}

// QueryRow returns the first row, or an empty one.
func (s *Session) QueryRow(ctx context.Context, text string, args ...any) (Row, error) {
	rows, err := s.Query(ctx, text, args...)
	if err != nil || len(rows) == 0 {
		return Row{}, err
	}
	return rows[0], nil
}

// ExecAll runs statements in order. The error includes the statement that failed.
func (s *Session) ExecAll(ctx context.Context, statements ...string) error {
	for _, text := range statements {
		if _, err := s.db.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("%s: %w", binlog.ShortenStatement(text), classifyError(ctx, err))
		}
	}
	return nil
}

// Exec runs one statement with values.
func (s *Session) Exec(ctx context.Context, text string, args ...any) error {
	if _, err := s.db.ExecContext(ctx, text, args...); err != nil {
		return fmt.Errorf("%s: %w", binlog.ShortenStatement(text), classifyError(ctx, err))
	}
	return nil
}

// CheckConnected opens the sessions that an emergency needs, while the server has connections to spare.
func CheckConnected(ctx context.Context, sessions ...*Session) error {
	for _, s := range sessions {
		if s.InUse() {
			continue
		}
		if err := s.db.PingContext(ctx); err != nil {
			// A connection that the server has closed fails once.
			if err = s.db.PingContext(ctx); err != nil {
				return fmt.Errorf("connect to the server: %w", classifyError(ctx, err))
			}
		}
	}
	return nil
}

// QuoteName quotes an SQL identifier.
func QuoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }
