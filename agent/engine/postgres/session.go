//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// Names under which the engine's own connections show in pg_stat_activity and pg_stat_replication. None can
// be a receiver's: those begin with "witness_".
const (
	agentName = "witness-agent"
	probeName = "witness-agent probe"
	cloneName = "witness-agent clone"
)

// session is a kept connection to the instance, over its socket, for one caller at a time.
type session struct {
	engine *Engine
	// inherits names a setting that this session takes from the server, in order to report it; usually "".
	inherits string
	turn     chan struct{}
	run      string
	conn     *pgconn.PgConn
	asked    map[string]*statement // over conn, by text
}

// statement is one that was asked before.
type statement struct {
	name     string
	prepared bool
}

func newSession(e *Engine) *session {
	return &session{engine: e, turn: make(chan struct{}, 1)}
}

// asker returns a function that queries run r over this session.
func (s *session) asker(r *run) asker {
	return func(ctx context.Context, sql string, args ...string) ([]values, error) {
		return s.query(ctx, r, sql, args...)
	}
}

// values is one row of an answer, in PostgreSQL's text form; nil is NULL.
type values [][]byte

func (v values) text(i int) string { return string(v[i]) }
func (v values) true(i int) bool   { return string(v[i]) == "t" }

// query runs one statement in run r and returns its rows. A broken connection is replaced once: the server
// drops connections at the end of a recovery conflict, or when somebody terminates them.
func (s *session) query(ctx context.Context, r *run, sql string, args ...string) ([]values, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the connection to the server: %w", context.Cause(ctx))
	}
	kept := s.conn != nil && s.run == r.ID && !s.conn.IsClosed()
	for {
		if !kept {
			s.drop(ctx)
			settings := localSessionSettings(majorOf(s.engine.major()))
			delete(settings, s.inherits)
			conn, err := s.engine.dialLocalWith(ctx, r, agentName, settings)
			if err != nil {
				return nil, err
			}
			s.conn, s.run, s.asked = conn, r.ID, map[string]*statement{}
		}
		rows, err := s.ask(ctx, sql, args)
		var refused *pgconn.PgError
		switch {
		case err == nil, errors.As(err, &refused) && refused.SeverityUnlocalized == "ERROR":
			return rows, err
		case kept && ctx.Err() == nil:
			kept = false
		default:
			s.drop(ctx)
			return nil, err
		}
	}
}

// ask prepares what is asked a second time: to plan a look takes the server ten times as long as to answer it.
func (s *session) ask(ctx context.Context, sql string, args []string) ([]values, error) {
	known := s.asked[sql]
	if known == nil {
		s.asked[sql] = &statement{name: fmt.Sprintf("statement_%d", len(s.asked))}
	}
	if known == nil || s.conn.CustomData()[sideDoor] != nil {
		return query(ctx, s.conn, sql, args...)
	}
	if !known.prepared {
		if _, err := s.conn.Prepare(ctx, known.name, sql, nil); err != nil {
			return nil, fmt.Errorf("query the server: %w", err)
		}
		known.prepared = true
	}
	return rowsOf(s.conn.ExecPrepared(ctx, known.name, parameters(args), nil, nil))
}

// open says whether a connection to run r is kept, without waiting for whoever uses it.
func (s *session) open(r *run) bool {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
		return s.conn != nil && s.run == r.ID && !s.conn.IsClosed()
	default:
		return true
	}
}

// drop closes the connection. Its caller has the turn.
func (s *session) drop(ctx context.Context) {
	if s.conn == nil {
		return
	}
	closeConn(ctx, s.conn)
	s.conn = nil
}

// disconnect closes the connection unless it is in use. The next query opens a new one.
func (s *session) disconnect(ctx context.Context) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
		s.drop(ctx)
	default:
	}
}

// close drops the connection at the engine's end; a caller that hangs keeps it until its own deadline.
func (s *session) close(ctx context.Context) {
	select {
	case s.turn <- struct{}{}:
		s.drop(ctx)
	default:
	}
}

func closeConn(ctx context.Context, conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
	defer cancel()
	_ = conn.Close(ctx)
}

// query runs one statement with text parameters.
func query(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]values, error) {
	if conn.CustomData()[sideDoor] != nil {
		return queryPlain(ctx, conn, sql, args)
	}
	return rowsOf(conn.ExecParams(ctx, sql, parameters(args), nil, nil, nil))
}

func parameters(args []string) [][]byte {
	params := make([][]byte, len(args))
	for i, arg := range args {
		params[i] = []byte(arg)
	}
	return params
}

func rowsOf(answer *pgconn.ResultReader) ([]values, error) {
	result := answer.Read()
	if result.Err != nil {
		return nil, fmt.Errorf("query the server: %w", result.Err)
	}
	rows := make([]values, len(result.Rows))
	for i, row := range result.Rows {
		rows[i] = row
	}
	return rows, nil
}
