//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
)

// errNotReady is a server that runs and does not accept connections yet, or does not any more.
var errNotReady = errors.New("the server does not accept connections now")

// errRefused is a server that lives and does not let the agent in: its answer proves that it serves others. What wraps
// it says which step mends it.
var errRefused = errors.New("the server lives and refuses the agent's login")

// unusableError is a server that runs but cannot start any session, for example because its shared memory segments were
// deleted. It counts as a hang: a failover or a restart is the only way to serve new clients.
type unusableError struct{ cause *pgconn.PgError }

func (u unusableError) Error() string {
	return "the server cannot start any session: " + u.cause.Error()
}

func (unusableError) Is(target error) bool { return target == engine.ErrHung }

// serverFault reports whether a login failed in the server's storage or shared memory, for every role. It names what
// counts, so that an unknown way to reject one role, such as an extension's, never stops a healthy server.
func serverFault(err error) bool {
	said, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || strings.HasPrefix(said.Code, "53") || strings.HasPrefix(said.Routine, "write_") {
		return false // Insufficient resources, or a cache file on a full disk: a restart could make it worse.
	}
	return strings.HasPrefix(said.Code, "58") || slices.Contains([]string{
		"dsm.c", "dsm_impl.c", "dsa.c", "md.c", "bufmgr.c", "slru.c", "relmapper.c", "relcache.c",
	}, said.File)
}

// dialLocal connects to run r over its socket, at the place that its pid file names: a server that somebody
// else started may be elsewhere than the agent would have put it. What an administrator has changed for clients shall
// not shut the agent out, as far as it can get in with what he has left to it.
func (e *Engine) dialLocal(
	ctx context.Context, r *run, name string, params map[string]string,
) (*pgconn.PgConn, error) {
	settings := localSessionSettings(majorOf(e.major()))
	maps.Copy(settings, params)
	return e.dialLocalWith(ctx, r, name, settings)
}

// dialLocalWith is dialLocal with exactly these settings.
func (e *Engine) dialLocalWith(
	ctx context.Context, r *run, name string, settings map[string]string,
) (*pgconn.PgConn, error) {
	file, err := readPidFile(e.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if file.PID != r.PID {
		return nil, fmt.Errorf("connect to the server: process %d serves now, not %d", file.PID, r.PID)
	}
	if file.socketDir == "" {
		return nil, errNotReady
	}
	cfg, err := pgconn.ParseConfig(dsn(map[string]string{
		"host": file.socketDir, "port": strconv.Itoa(int(file.port)), "user": e.cfg.Superuser,
		"dbname": e.cfg.Database, "sslmode": "disable",
		// Where a password is asked for, the one that psql would find as the instance's owner.
		"passfile": filepath.Join(e.user.Home, ".pgpass"),
	}))
	if err != nil {
		return nil, fmt.Errorf("connect to the server: %w", err)
	}
	cfg.DialFunc = e.user.Dial
	cfg.RuntimeParams = settings
	cfg.RuntimeParams["application_name"] = name
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if hasCode(err, codeNoDatabase) || hasCode(err, codeClosedDatabase) || serverFault(err) {
		conn, err = connectElsewhere(ctx, cfg, err)
	}
	if hasCode(err, codeTooMany) {
		conn, err = connectBeside(ctx, cfg)
	}
	if file.state == "ready" && (errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist)) {
		// The server runs and may be serving clients over TCP.
		return nil, fmt.Errorf("%w: %w; restore the permissions of the socket (unix_socket_permissions) and its "+
			"directory, or restart the server if the socket was deleted", errRefused, err)
	}
	if err != nil {
		return nil, loginFailed(ctx, err, file.socketDir, e.cfg)
	}
	return conn, nil
}

// PostgreSQL's codes for a login that fails.
const (
	codeNoDatabase     = "3D000" // invalid_catalog_name
	codeClosedDatabase = "55000" // object_not_in_prerequisite_state: it allows no connections
	codeNoLogin        = "28000" // invalid_authorization_specification
	codeNoPassword     = "28P01" // invalid_password
	codeNotNow         = "57P03" // cannot_connect_now
)

// connectElsewhere connects to another database when the configured one is gone, closed or damaged: nothing that the
// engine asks depends on it. template1 is only asked for names, because no database can be created while it is in use.
func connectElsewhere(ctx context.Context, cfg *pgconn.Config, refused error) (*pgconn.PgConn, error) {
	configured := cfg.Database
	cfg = cfg.Copy()
	cfg.Database = "template1"
	first, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, refused
	}
	defer closeConn(ctx, first)
	rows, err := query(ctx, first, `select datname from pg_database where datallowconn and not datistemplate
		and datname <> $1 order by datname <> 'postgres', oid limit 1`, configured)
	if err != nil || len(rows) == 0 {
		return nil, refused
	}
	cfg.Database = rows[0].text(0)
	return pgconn.ConnectConfig(ctx, cfg)
}

// loginFailed tells a server that refuses from one that does not answer.
func loginFailed(ctx context.Context, err error, socketDir string, cfg Config) error {
	var said *pgconn.PgError
	switch {
	case hasCode(err, codeNotNow):
		errors.As(err, &said)
		return fmt.Errorf("%w: %s", errNotReady, said.Message)
	case serverFault(err):
		errors.As(err, &said)
		return unusableError{said}
	case errors.As(err, &said) && !strings.HasPrefix(said.Code, "57P"): // Else it is being stopped, or crashed.
		return fmt.Errorf("%w: %w; %s", errRefused, said, loginAdvice(said, cfg))
	case ctx.Err() != nil:
		err = errors.Join(err, context.Cause(ctx))
	case answered(err):
		return fmt.Errorf("%w: %w; let it in by peer, trust or a password (pg_hba.conf)", errRefused, err)
	}
	return fmt.Errorf("connect to the server at %s as %s: %w", socketDir, cfg.Superuser, err)
}

// answered says of an error that the client's side has given up over what the server had asked for: a kind of login
// that it does not know.
func answered(err error) bool {
	var network net.Error
	return !errors.As(err, &network) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)
}

// byRules says of a refusal that it comes from pg_hba.conf, or from what its line asks for, and not from the role. The
// routine is told in no human language, other than the message.
func byRules(err error) bool {
	var said *pgconn.PgError
	return errors.As(err, &said) && (said.Code == codeNoPassword ||
		said.Code == codeNoLogin && said.Routine != "InitializeSessionUserId")
}

// loginAdvice is what lets the agent in again.
func loginAdvice(said *pgconn.PgError, cfg Config) string {
	switch {
	case said.Code == codeTooMany:
		return "every connection is taken, those of superusers and of replication too: end some, or raise max_connections"
	case said.Code == codeNoDatabase, said.Code == codeClosedDatabase:
		return fmt.Sprintf("make the database %s again, or name another one (database) in the agent's configuration",
			cfg.Database)
	case said.Code == codeNoLogin && !byRules(said), said.Code == codeForbidden:
		return fmt.Sprintf("the role %[1]s must exist, be a superuser and be allowed to log in (ALTER ROLE %[1]s LOGIN); if "+
			"it has another name now, say so (superuser) in the agent's configuration and restart the agent", cfg.Superuser)
	case byRules(said):
		method := "peer"
		if cfg.Superuser != cfg.OSUser {
			method = "peer map=..." // PostgreSQL lets nobody in by peer under another name without one.
		}
		return fmt.Sprintf("make \"local all %s %s\" the first line of pg_hba.conf and reload the server, or put the role's "+
			"valid password into the file .pgpass of the system's user %s", cfg.Superuser, method, cfg.OSUser)
	default:
		return "see the server log"
	}
}
