//go:build linux

package sqlconn

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine/servercert"
)

// Connection errors that callers handle differently.
var (
	// ErrRefused means that the server is running but rejected the login.
	ErrRefused = errors.New("the server rejected the agent's login")
	// ErrNotReady means that the server is starting or stopping and does not accept connections.
	ErrNotReady = errors.New("the server does not accept connections")
)

// Server error codes.
const (
	CodeDenied         = 1045 // ER_ACCESS_DENIED_ERROR
	CodeDeniedPlugin   = 1698 // ER_ACCESS_DENIED_NO_PASSWORD_ERROR
	CodeTooMany        = 1040 // ER_CON_COUNT_ERROR
	CodeHostBlocked    = 1129 // ER_HOST_IS_BLOCKED
	CodeHostDenied     = 1130 // ER_HOST_NOT_PRIVILEGED
	CodeReadOnly       = 1290 // ER_OPTION_PREVENTS_STATEMENT
	CodeOutOfOrder     = 1950 // ER_GTID_STRICT_OUT_OF_ORDER
	CodeNoThread       = 1094 // ER_NO_SUCH_THREAD
	CodeNoTable        = 1146 // ER_NO_SUCH_TABLE
	CodeNoDatabase     = 1049 // ER_BAD_DB_ERROR
	CodeTableDenied    = 1142 // ER_TABLEACCESS_DENIED_ERROR
	CodeDatabaseDenied = 1044 // ER_DBACCESS_DENIED_ERROR

	CodeNoPrivilege      = 1227 // ER_SPECIFIC_ACCESS_DENIED_ERROR
	CodeCommandFailed    = 1220 // ER_ERROR_WHEN_EXECUTING_COMMAND
	CodeInterrupted      = 1317 // ER_QUERY_INTERRUPTED
	CodeKilled           = 1927 // ER_CONNECTION_KILLED
	CodeShutdown         = 1053 // ER_SERVER_SHUTDOWN
	CodeLockTimeout      = 1205 // ER_LOCK_WAIT_TIMEOUT
	CodeStatementTimeout = 1969 // ER_STATEMENT_TIMEOUT
	CodeWrongValue       = 1231 // ER_WRONG_VALUE_FOR_VAR
	CodeWrongType        = 1232 // ER_WRONG_TYPE_FOR_VAR
	CodeNoConnectionName = 1617 // WARN_NO_MASTER_INFO
	CodeRelayLogRead     = 1594 // ER_SLAVE_RELAY_LOG_READ_FAILURE
	CodeNoVariable       = 1193 // ER_UNKNOWN_SYSTEM_VARIABLE
	CodeUserConnections  = 1203 // ER_TOO_MANY_USER_CONNECTIONS
	CodeUserLimit        = 1226 // ER_USER_LIMIT_REACHED
	CodeMustSetPassword  = 1820 // ER_MUST_CHANGE_PASSWORD
	CodePasswordExpired  = 1862 // ER_MUST_CHANGE_PASSWORD_LOGIN
	CodeInsecure         = 3159 // ER_SECURE_TRANSPORT_REQUIRED
	CodeUserBlocked      = 4150 // ER_USER_IS_BLOCKED
	CodeAccountLocked    = 4151 // ER_ACCOUNT_HAS_BEEN_LOCKED
)

// HasCode reports whether err is a server error with one of the codes.
func HasCode(err error, codes ...uint16) bool {
	answer, ok := errors.AsType[*mysql.MySQLError](err)
	for _, code := range codes {
		if ok && answer.Number == code {
			return true
		}
	}
	return false
}

// IsLasting reports whether the server has rejected a statement, and not merely interrupted it or refused the login.
func IsLasting(err error) bool {
	_, answered := errors.AsType[*mysql.MySQLError](err)
	return answered && !errors.Is(err, ErrRefused) &&
		!HasCode(err, CodeLockTimeout, CodeStatementTimeout, CodeInterrupted, CodeKilled, CodeShutdown)
}

// classifyError maps a driver error to ErrRefused, ErrNotReady or the context's cause, where one applies.
func classifyError(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case HasCode(err, CodeDenied, CodeDeniedPlugin, CodeTooMany, CodeHostBlocked, CodeHostDenied, CodeUserConnections,
		CodeUserLimit, CodeMustSetPassword, CodePasswordExpired, CodeInsecure, CodeUserBlocked, CodeAccountLocked):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if _, failed := errors.AsType[*net.OpError](err); failed || errors.Is(err, mysql.ErrInvalidConn) {
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	return err
}

// IsLoginError reports whether err is about this account or its certificates, so that other clients may get in.
func IsLoginError(err error) bool {
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	alert, isAlert := errors.AsType[*net.OpError](err)
	failedTLS := badCertificate || errors.Is(err, servercert.ErrMismatch) || errors.Is(err, mysql.ErrNoTLS) ||
		(isAlert && alert.Op == "remote error")
	return failedTLS || (errors.Is(err, ErrRefused) && !HasCode(err, CodeTooMany))
}
