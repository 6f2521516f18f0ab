//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// DialLocal connects to run r over the socket in postmaster.pid, which may differ from the configured one if the agent
// did not start the server. It falls back to other ways in, so that changes meant for clients do not lock the agent
// out.
func (in *Instance) DialLocal(
	ctx context.Context, r *postmaster.Run, name string, params map[string]string,
) (*pgconn.PgConn, error) {
	settings := sqlconn.LocalSessionSettings(MajorOf(in.Major()))
	maps.Copy(settings, params)
	return in.DialLocalWith(ctx, r, name, settings)
}

// DialLocalWith is DialLocal with exactly these settings.
func (in *Instance) DialLocalWith(
	ctx context.Context, r *postmaster.Run, name string, settings map[string]string,
) (*pgconn.PgConn, error) {
	cfg, file, err := in.localConfig(ctx, r, name, settings)
	if err != nil {
		return nil, err
	}
	conn, err := in.connectUnlessLocked(ctx, r, cfg)
	if errors.Is(err, sqlconn.ErrLocked) {
		return nil, err
	}
	if sqlconn.HasCode(err, sqlconn.CodeNoDatabase) || sqlconn.HasCode(err, sqlconn.CodeClosedDatabase) ||
		sqlconn.ServerFault(err) {
		conn, err = connectOtherDatabase(ctx, cfg, err)
	}
	if sqlconn.HasCode(err, sqlconn.CodeTooMany) {
		conn, err = sqlconn.ConnectAsWALSender(ctx, cfg)
	}
	if file.State == "ready" && (errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist)) {
		// The server runs and may be serving clients over TCP.
		return nil, fmt.Errorf("%w: %w; restore the permissions of the socket (unix_socket_permissions) and its "+
			"directory, or restart the server if the socket was deleted", sqlconn.ErrRefused, err)
	}
	if err != nil {
		return nil, loginFailed(ctx, err, file.SocketDir, in.Cfg)
	}
	return conn, nil
}

// DialDatabase connects to one database of run r, without DialLocal's fallbacks.
func (in *Instance) DialDatabase(
	ctx context.Context, r *postmaster.Run, database string, settings map[string]string,
) (*pgconn.PgConn, error) {
	cfg, _, err := in.localConfig(ctx, r, sqlconn.AgentName, settings)
	if err != nil {
		return nil, err
	}
	cfg.Database = database
	return pgconn.ConnectConfig(ctx, cfg)
}

// localConfig returns the parameters of a connection to run r, and the postmaster.pid that they come from.
func (in *Instance) localConfig(
	ctx context.Context, r *postmaster.Run, name string, settings map[string]string,
) (*pgconn.Config, postmaster.PidFileContents, error) {
	file, err := postmaster.ReadPidFile(in.Cfg.DataDir)
	if err != nil {
		return nil, file, err
	}
	if file.PID != r.PID {
		return nil, file, fmt.Errorf("connect to the server: the postmaster is now process %d, not %d", file.PID, r.PID)
	}
	if file.SocketDir == "" {
		return nil, file, sqlconn.ErrNotReady
	}
	cfg, err := in.configs.ParseOrLast(ctx, sqlconn.DSN(map[string]string{
		"host": file.SocketDir, "port": strconv.Itoa(int(file.Port)), "user": in.Cfg.Superuser,
		"dbname": in.Cfg.Database, "sslmode": "disable",
		// Use the password that psql would find as the instance's owner.
		"passfile": filepath.Join(in.User.Home, ".pgpass"),
	}))
	if err != nil {
		return nil, file, fmt.Errorf("connect to the server: %w", err)
	}
	cfg.DialFunc = in.User.Dial
	cfg.RuntimeParams = settings
	cfg.RuntimeParams["application_name"] = name
	return cfg, file, nil
}

// connectOtherDatabase connects to another database when the configured one is gone, closed or damaged: nothing that
// the engine asks depends on it. template1 is only asked for names, because no database can be created while it is in
// use.
func connectOtherDatabase(ctx context.Context, cfg *pgconn.Config, refused error) (*pgconn.PgConn, error) {
	configured := cfg.Database
	cfg = cfg.Copy()
	cfg.Database = "template1"
	first, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, refused
	}
	defer sqlconn.CloseConn(ctx, first)
	rows, err := sqlconn.Query(ctx, first, `select datname from pg_database where datallowconn and not datistemplate
		and datname <> $1 order by datname <> 'postgres', oid limit 1`, configured)
	if err != nil || len(rows) == 0 {
		return nil, refused
	}
	cfg.Database = rows[0].Text(0)
	return pgconn.ConnectConfig(ctx, cfg)
}

// loginFailed classifies a failed login, separating a refusal from an unresponsive server.
func loginFailed(ctx context.Context, err error, socketDir string, cfg Config) error {
	var reported *pgconn.PgError
	switch {
	case sqlconn.HasCode(err, sqlconn.CodeNotNow):
		errors.As(err, &reported)
		return fmt.Errorf("%w: %s", sqlconn.ErrNotReady, reported.Message)
	case sqlconn.ServerFault(err):
		errors.As(err, &reported)
		return sqlconn.UnusableError{Cause: reported}
	// Otherwise the server is stopping or has crashed.
	case errors.As(err, &reported) && !strings.HasPrefix(reported.Code, "57P"):
		return fmt.Errorf("%w: %w; %s", sqlconn.ErrRefused, reported, loginAdvice(reported, cfg))
	case ctx.Err() != nil:
		err = errors.Join(err, context.Cause(ctx))
	case sqlconn.ServerAnswered(err):
		return fmt.Errorf("%w: %w; allow peer, trust or password authentication in pg_hba.conf", sqlconn.ErrRefused, err)
	}
	return fmt.Errorf("connect to the server at %s as %s: %w", socketDir, cfg.Superuser, err)
}

// loginAdvice returns the fix for a refused login.
func loginAdvice(reported *pgconn.PgError, cfg Config) string {
	switch {
	case reported.Code == sqlconn.CodeTooMany:
		return "all connections are in use, including superuser and replication connections: close some, or raise " +
			"max_connections"
	case reported.Code == sqlconn.CodeNoDatabase, reported.Code == sqlconn.CodeClosedDatabase:
		return fmt.Sprintf("recreate the database %s, or change database in the agent's configuration",
			cfg.Database)
	case reported.Code == sqlconn.CodeNoLogin && !sqlconn.ByRules(reported), reported.Code == sqlconn.CodeForbidden:
		return fmt.Sprintf("the role %[1]s must exist, be a superuser and be allowed to log in (ALTER ROLE %[1]s "+
			"LOGIN); if it was renamed, change superuser in the agent's configuration and restart the agent", cfg.Superuser)
	case sqlconn.ByRules(reported):
		method := "peer"
		if cfg.Superuser != cfg.OSUser {
			method = "peer map=..." // Peer authentication under another name needs a map.
		}
		return fmt.Sprintf("make \"local all %s %s\" the first line of pg_hba.conf and reload the server, or put the "+
			"role's password into the .pgpass file of OS user %s", cfg.Superuser, method, cfg.OSUser)
	default:
		return "see the server log"
	}
}
