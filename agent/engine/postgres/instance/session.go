//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// QueryIn runs one short query in another database, over a connection of its own.
func (in *Instance) QueryIn(ctx context.Context, r *postmaster.Run, database, sql string) ([]sqlconn.Row, error) {
	beside := &Instance{Cfg: in.Cfg, User: in.User, Log: in.Log}
	beside.Cfg.Database = database
	timeout := engine.ScaleTimeout(ctx, 2*time.Second)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// The server ends a lock wait first, so that the error names the cause.
	settings := map[string]string{"lock_timeout": strconv.FormatInt((timeout * 3 / 4).Milliseconds(), 10)}
	conn, err := beside.DialLocal(ctx, r, sqlconn.AgentName, settings)
	if err != nil {
		return nil, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	return sqlconn.Query(ctx, conn, sql)
}

// Session is a persistent connection over the instance's Unix socket. It serializes its callers.
type Session struct {
	inst *Instance
	// Inherits names a setting that this session takes from the server, in order to report it; usually "".
	Inherits string
	// Quiet keeps a session that only polls out of the statement log and statistics.
	Quiet bool
	// LockTimeout, unless 0, is how long a statement waits for a lock before it fails with sqlconn.ErrLocked.
	LockTimeout time.Duration

	turn  chan struct{}
	run   string
	conn  *pgconn.PgConn
	asked map[string]*statement // statements run on conn, by SQL text
}

// statement is a query that has run on this connection before.
type statement struct {
	name     string
	prepared bool
}

// NewSession returns a session that connects at its first query.
func NewSession(inst *Instance) *Session {
	return &Session{inst: inst, turn: make(chan struct{}, 1)}
}

// Bind returns a function that queries run r over this session.
func (s *Session) Bind(r *postmaster.Run) sqlconn.QueryFunc {
	return func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		return s.Query(ctx, r, sql, args...)
	}
}

// Query runs one statement in run r and returns its rows. It reconnects once, because a recovery conflict or
// pg_terminate_backend may have closed the connection.
func (s *Session) Query(ctx context.Context, r *postmaster.Run, sql string, args ...string) ([]sqlconn.Row, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the connection to the server: %w", context.Cause(ctx))
	}
	kept := s.conn != nil && s.run == r.ID && !s.conn.IsClosed()
	for {
		if !kept {
			s.closeLocked(ctx)
			settings := sqlconn.LocalSessionSettings(MajorOf(s.inst.Major()))
			delete(settings, s.Inherits)
			settings["lock_timeout"] = strconv.FormatInt(s.LockTimeout.Milliseconds(), 10)
			if s.Quiet {
				maps.Copy(settings, sqlconn.QuietSettings())
			}
			conn, err := s.inst.DialLocalWith(ctx, r, sqlconn.AgentName, settings)
			if err != nil {
				return nil, err
			}
			s.conn, s.run, s.asked = conn, r.ID, map[string]*statement{}
		}
		rows, err := s.execCached(ctx, sql, args)
		var refused *pgconn.PgError
		switch {
		case sqlconn.HasCode(err, sqlconn.CodeLockTimeout):
			return nil, sqlconn.ErrLocked
		case err == nil, errors.As(err, &refused) && refused.SeverityUnlocalized == "ERROR":
			return rows, err
		case kept && ctx.Err() == nil:
			kept = false
		default:
			s.closeLocked(ctx)
			return nil, err
		}
	}
}

// execCached prepares a statement at its second use. Planning the health check takes ten times as long as executing it.
func (s *Session) execCached(ctx context.Context, sql string, args []string) ([]sqlconn.Row, error) {
	known := s.asked[sql]
	if known == nil {
		s.asked[sql] = &statement{name: fmt.Sprintf("statement_%d", len(s.asked))}
	}
	if known == nil || s.conn.CustomData()[sqlconn.FallbackKey] != nil {
		return sqlconn.Query(ctx, s.conn, sql, args...)
	}
	if !known.prepared {
		if _, err := s.conn.Prepare(ctx, known.name, sql, nil); err != nil {
			return nil, fmt.Errorf("query the server: %w", err)
		}
		known.prepared = true
	}
	return sqlconn.RowsOf(s.conn.ExecPrepared(ctx, known.name, sqlconn.TextParameters(args), nil, nil))
}

// IsOpen reports, without blocking, whether the session is connected to run r or in use.
func (s *Session) IsOpen(r *postmaster.Run) bool {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
		return s.conn != nil && s.run == r.ID && !s.conn.IsClosed()
	default:
		return true
	}
}

// closeLocked closes the connection. The caller must hold the session's lock.
func (s *Session) closeLocked(ctx context.Context) {
	if s.conn == nil {
		return
	}
	sqlconn.CloseConn(ctx, s.conn)
	s.conn = nil
}

// Disconnect closes the connection unless it is in use. The next query opens a new one.
func (s *Session) Disconnect(ctx context.Context) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
		s.closeLocked(ctx)
	default:
	}
}

// Close closes the connection when the engine closes. A blocked caller keeps it until its own deadline.
func (s *Session) Close(ctx context.Context) {
	select {
	case s.turn <- struct{}{}:
		s.closeLocked(ctx)
	default:
	}
}

// InRecovery reports whether run r is a standby. If the server refuses the login, pg_control decides.
func (s *Session) InRecovery(ctx context.Context, r *postmaster.Run) (bool, error) {
	rows, err := s.Query(ctx, r, "select pg_is_in_recovery()")
	if errors.Is(err, sqlconn.ErrRefused) {
		c, unread := s.inst.ReadControl(ctx, s.inst.Cfg.DataDir)
		switch {
		case unread != nil:
			return false, errors.Join(err, unread)
		case c.State == "in production":
			return false, nil
		case c.State == "in archive recovery":
			return true, nil
		}
	}
	if err != nil {
		return false, err
	}
	return rows[0].Bool(0), nil
}

// IdentifySelf runs IDENTIFY_SYSTEM on the local server.
func (in *Instance) IdentifySelf(ctx context.Context, r *postmaster.Run) (sqlconn.Identity, error) {
	conn, err := in.DialLocal(ctx, r, sqlconn.AgentName, map[string]string{"replication": "true"})
	if err != nil {
		return sqlconn.Identity{}, fmt.Errorf("identify this server (pg_hba.conf must allow local replication "+
			"connections for %s): %w", in.Cfg.Superuser, err)
	}
	defer sqlconn.CloseConn(ctx, conn)
	return sqlconn.Identify(ctx, conn)
}
