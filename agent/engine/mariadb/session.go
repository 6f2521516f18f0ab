//go:build linux

package mariadb

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/dial"
	"github.com/witnessd/witnessd/internal/textfile"
)

// row maps lower-case column names to values. NULL is "".
type row map[string]string

// session is a single persistent connection. It stays open because the server may have no free connection in an
// emergency.
type session struct {
	db        *sql.DB
	id        atomic.Value // string: the connection's id in the process list
	serverPID atomic.Int64 // of the local server that gave the id
}

// sessionFunc is work that needs a session.
type sessionFunc func(context.Context, *session) error

// Connection errors that callers handle differently.
var (
	// errRefused means that the server is running but rejected the login.
	errRefused = errors.New("the server rejected the agent's login")
	// errNotReady means that the server is starting or stopping and does not accept connections.
	errNotReady = errors.New("the server does not accept connections")
)

// Server error codes.
const (
	codeDenied         = 1045 // ER_ACCESS_DENIED_ERROR
	codeDeniedPlugin   = 1698 // ER_ACCESS_DENIED_NO_PASSWORD_ERROR
	codeTooMany        = 1040 // ER_CON_COUNT_ERROR
	codeHostBlocked    = 1129 // ER_HOST_IS_BLOCKED
	codeHostDenied     = 1130 // ER_HOST_NOT_PRIVILEGED
	codeReadOnly       = 1290 // ER_OPTION_PREVENTS_STATEMENT
	codeOutOfOrder     = 1950 // ER_GTID_STRICT_OUT_OF_ORDER
	codeNoThread       = 1094 // ER_NO_SUCH_THREAD
	codeNoTable        = 1146 // ER_NO_SUCH_TABLE
	codeNoDatabase     = 1049 // ER_BAD_DB_ERROR
	codeTableDenied    = 1142 // ER_TABLEACCESS_DENIED_ERROR
	codeDatabaseDenied = 1044 // ER_DBACCESS_DENIED_ERROR

	codeLockTimeout      = 1205 // ER_LOCK_WAIT_TIMEOUT
	codeStatementTimeout = 1969 // ER_STATEMENT_TIMEOUT
	codeWrongValue       = 1231 // ER_WRONG_VALUE_FOR_VAR
	codeWrongType        = 1232 // ER_WRONG_TYPE_FOR_VAR
	codeNoConnectionName = 1617 // WARN_NO_MASTER_INFO
	codeRelayLogRead     = 1594 // ER_SLAVE_RELAY_LOG_READ_FAILURE
	codeNoVariable       = 1193 // ER_UNKNOWN_SYSTEM_VARIABLE
	codeUserConnections  = 1203 // ER_TOO_MANY_USER_CONNECTIONS
	codeUserLimit        = 1226 // ER_USER_LIMIT_REACHED
	codeMustSetPassword  = 1820 // ER_MUST_CHANGE_PASSWORD
	codePasswordExpired  = 1862 // ER_MUST_CHANGE_PASSWORD_LOGIN
	codeInsecure         = 3159 // ER_SECURE_TRANSPORT_REQUIRED
	codeUserBlocked      = 4150 // ER_USER_IS_BLOCKED
	codeAccountLocked    = 4151 // ER_ACCOUNT_HAS_BEEN_LOCKED
)

func hasCode(err error, codes ...uint16) bool {
	answer, ok := errors.AsType[*mysql.MySQLError](err)
	for _, code := range codes {
		if ok && answer.Number == code {
			return true
		}
	}
	return false
}

// quiet keeps the driver from writing to the agent's standard error: every error comes back to its caller as well.
type quiet struct{}

func (quiet) Print(...any) {}

// openSession prepares a session, which connects when it is first used. settings follow the common ones.
func openSession(cfg *mysql.Config, settings ...string) (*session, error) {
	cfg.InterpolateParams = true
	cfg.Logger = quiet{}
	plain, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, fmt.Errorf("prepare a connection: %w", err)
	}
	s := &session{}
	s.db = sql.OpenDB(connector{Connector: plain, session: s, settings: append(sessionSettings(), settings...)})
	s.db.SetMaxOpenConns(1)
	return s, nil
}

// withSession runs work on a local session of its own.
func (e *Engine) withSession(ctx context.Context, work sessionFunc) error {
	s, err := e.local()
	if err != nil {
		return err
	}
	defer s.close()
	return work(ctx, s)
}

// disconnect closes the session's connection if it is idle. The next statement opens another.
func (s *session) disconnect() {
	s.db.SetMaxIdleConns(0)
	s.db.SetMaxIdleConns(1)
}

// closedColumn selects read_only as "1" or "0". MariaDB 12 turns the variable into an enum.
const closedColumn = "concat(@@global.read_only) not in ('0', 'OFF') as closed"

// local returns a session on the local socket. If the account is named after the instance's OS user, it connects as
// that user, for unix_socket authentication.
func (e *Engine) local() (s *session, err error) {
	cfg := mysql.NewConfig()
	cfg.User, cfg.Net, cfg.Addr = e.cfg.User, "unix", e.cfg.Socket
	connect := dial.Context
	if e.cfg.User == e.user.Name {
		connect = e.user.Dial
	}
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := connect(ctx, network, address)
		if err != nil {
			return nil, err
		}
		pid, err := e.serverAt(conn)
		if err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		s.id.Store("")
		s.serverPID.Store(int64(pid))
		return conn, nil
	}
	if e.cfg.PasswordFile != "" {
		password, err := firstLine(e.cfg.PasswordFile)
		if err != nil {
			return nil, fmt.Errorf("password_file: %w", err)
		}
		cfg.Passwd = password
	}
	return openSession(cfg, adminSessionSettings)
}

// serverAt returns the process that listens at the socket, and fails if another server has taken this one's place.
func (e *Engine) serverAt(conn net.Conn) (int, error) {
	plain, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, errors.New("the connection is not a Unix socket")
	}
	raw, err := plain.SyscallConn()
	if err != nil {
		return 0, err
	}
	var who *unix.Ucred
	var asked error
	if err := raw.Control(func(fd uintptr) {
		who, asked = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil || asked != nil {
		return 0, fmt.Errorf("identify the process that listens on %s: %w", e.cfg.Socket, errors.Join(err, asked))
	}
	if serves(int(who.Pid), e.cfg.DataDir) {
		return int(who.Pid), nil
	}
	return 0, fmt.Errorf("%w: process %d listens at %s, and it is not the server of %s; give each instance a socket "+
		"of its own", errNotReady, who.Pid, e.cfg.Socket, e.cfg.DataDir)
}

// remote returns a TCP session that uses the replication account.
func (e *Engine) remote(address, password string) (*session, error) {
	cfg := mysql.NewConfig()
	cfg.User, cfg.Passwd, cfg.Net, cfg.Addr = e.cfg.ReplicationUser, password, "tcp", address
	cfg.DialFunc = dial.Context
	cfg.Timeout = partnerPatience
	var err error
	if cfg.TLS, err = e.cfg.ReplicationTLS.client(address); err != nil {
		return nil, err
	}
	return openSession(cfg)
}

// partnerPatience bounds connecting to the partner.
const partnerPatience = 3 * time.Second

// client returns the TLS configuration for a connection to address, or nil if TLS is off.
func (t TLS) client(address string) (*tls.Config, error) {
	if t.CA == "" {
		return nil, nil
	}
	text, err := textfile.ReadRaw(t.CA)
	if err != nil {
		return nil, fmt.Errorf("replication_tls.ca: %w", err)
	}
	host, _, _ := net.SplitHostPort(address) // Validated with the configuration.
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: host, MinVersion: tls.VersionTLS12}
	if !config.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("replication_tls.ca: no certificate found in %s", t.CA)
	}
	if t.Cert != "" {
		own, err := tls.LoadX509KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("replication_tls: %w", err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config, nil
}

// firstLine returns the first line of a password file.
func firstLine(name string) (string, error) {
	text, err := textfile.ReadRaw(name)
	if err != nil {
		return "", err
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if line = strings.TrimSuffix(line, "\r"); line == "" {
		return "", fmt.Errorf("the first line of %s is empty", name)
	}
	return line, nil
}

func (s *session) close() { _ = s.db.Close() }

// query returns all rows of a statement.
func (s *session) query(ctx context.Context, text string, args ...any) ([]row, error) {
	rows, err := s.db.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, explain(ctx, err)
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return nil, explain(ctx, err)
	}
	var all []row
	for rows.Next() {
		values := make([]sql.NullString, len(names))
		places := make([]any, len(names))
		for i := range values {
			places[i] = &values[i]
		}
		if err := rows.Scan(places...); err != nil {
			return nil, explain(ctx, err)
		}
		found := row{}
		for i, name := range names {
			found[strings.ToLower(name)] = values[i].String
		}
		all = append(all, found)
	}
	return all, explain(ctx, rows.Err())
}

// sessions returns all sessions, with truncated statements. It avoids information_schema.processlist, which needs a
// temporary table on a disk that may be full.
func (s *session) sessions(ctx context.Context) ([]row, error) {
	return s.query(ctx, "show processlist")
}

// one returns the first row, or an empty one.
func (s *session) one(ctx context.Context, text string, args ...any) (row, error) {
	rows, err := s.query(ctx, text, args...)
	if err != nil || len(rows) == 0 {
		return row{}, err
	}
	return rows[0], nil
}

// do runs statements in order. The error includes the statement that failed.
func (s *session) do(ctx context.Context, statements ...string) error {
	for _, text := range statements {
		if _, err := s.db.ExecContext(ctx, text); err != nil {
			return fmt.Errorf("%s: %w", shortened(text), explain(ctx, err))
		}
	}
	return nil
}

// exec runs one statement with values.
func (s *session) exec(ctx context.Context, text string, args ...any) error {
	if _, err := s.db.ExecContext(ctx, text, args...); err != nil {
		return fmt.Errorf("%s: %w", shortened(text), explain(ctx, err))
	}
	return nil
}

// shortened shortens a statement for an error message.
func shortened(text string) string {
	const most = 80
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > most {
		return text[:most] + "..."
	}
	return text
}

// explain maps a driver error to errRefused, errNotReady or the context's cause, where one applies.
func explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case hasCode(err, codeDenied, codeDeniedPlugin, codeTooMany, codeHostBlocked, codeHostDenied, codeUserConnections,
		codeUserLimit, codeMustSetPassword, codePasswordExpired, codeInsecure, codeUserBlocked, codeAccountLocked):
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	if _, failed := errors.AsType[*net.OpError](err); failed || errors.Is(err, mysql.ErrInvalidConn) {
		return fmt.Errorf("%w: %w", errNotReady, err)
	}
	return err
}

// kill terminates another session, if it still exists.
func (s *session) kill(ctx context.Context, id string) error {
	if err := s.do(ctx, "kill connection "+id); err != nil && !hasCode(err, codeNoThread) {
		return err
	}
	return nil
}

// dumps reports whether a session of the process list sends the binary log to a replica.
func (r row) dumps() bool { return strings.HasPrefix(r["command"], "Binlog Dump") }

// client names the account and the host of a session of the process list.
func (r row) client() string {
	host := r["host"]
	if at := strings.LastIndexByte(host, ':'); at >= 0 {
		host = host[:at]
	}
	return r["user"] + " at " + host
}
