//go:build linux

package sqlconn

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
)

// ErrNotReady means that the server is starting or shutting down.
var ErrNotReady = errors.New("the server does not accept connections now")

// ErrRefused means that the server is alive but rejects the agent's login. The wrapping error names the fix.
var ErrRefused = errors.New("the server is running but refuses the agent's login")

// ErrLocked means that a login or a statement has waited for another session's lock. The server is alive, and the
// agent must do without the session, so it counts as ErrRefused.
var ErrLocked error = lockedError{}

type lockedError struct{}

func (lockedError) Error() string {
	return "the server is running, but the agent's session waits for a lock on a system catalog"
}

func (lockedError) Is(target error) bool { return target == ErrRefused }

// UnusableError is a server that runs but cannot start any session, for example because its shared memory segments were
// deleted. It counts as a hang: a failover or a restart is the only way to serve new clients.
type UnusableError struct{ Cause *pgconn.PgError }

func (u UnusableError) Error() string {
	return "the server cannot start any session: " + u.Cause.Error()
}

// Is makes an unusable server count as hung.
func (UnusableError) Is(target error) bool { return target == engine.ErrHung }

// ServerFault reports whether a login failed because of the server's storage or shared memory, and thus for every
// role. It accepts only known faults, so that an unknown rejection of one role, such as by an extension, never
// stops a healthy server.
func ServerFault(err error) bool {
	reported, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || strings.HasPrefix(reported.Code, "53") || strings.HasPrefix(reported.Routine, "write_") {
		return false // Insufficient resources, or a cache file on a full disk: a restart could make it worse.
	}
	return strings.HasPrefix(reported.Code, "58") || slices.Contains([]string{
		"dsm.c", "dsm_impl.c", "dsa.c", "md.c", "bufmgr.c", "slru.c", "relmapper.c", "relcache.c",
	}, reported.File)
}

// PostgreSQL's codes for a login that fails.
const (
	CodeNoDatabase     = "3D000" // invalid_catalog_name
	CodeClosedDatabase = "55000" // object_not_in_prerequisite_state: it allows no connections
	CodeNoLogin        = "28000" // invalid_authorization_specification
	CodeNoPassword     = "28P01" // invalid_password
	CodeNotNow         = "57P03" // cannot_connect_now
)

// ServerAnswered reports whether the server responded and the client gave up, for example over an unsupported
// authentication method.
func ServerAnswered(err error) bool {
	var network net.Error
	return !errors.As(err, &network) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)
}

// ByRules reports whether a refusal comes from pg_hba.conf or its authentication method rather than from the role. It
// checks the routine name because messages are translated.
func ByRules(err error) bool {
	var reported *pgconn.PgError
	return errors.As(err, &reported) && (reported.Code == CodeNoPassword ||
		(reported.Code == CodeNoLogin && reported.Routine != "InitializeSessionUserId"))
}

// Unreachable reports whether a connection failed before any server had answered.
func Unreachable(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return (ok && op.Op == "dial") || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// LoginRefused reports whether a connection failed because of its own credentials or settings.
func LoginRefused(err error) bool {
	if reported, ok := errors.AsType[*pgconn.PgError](err); ok {
		return !ServerFault(err) && reported.Code[:min(2, len(reported.Code))] != "57" // Class 57: starting or stopping.
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // A TLS alert.
		return true
	}
	return ServerAnswered(err)
}

// OutOfConnections reports whether a login failed because all of the server's connections or WAL senders are in use.
// The limit of a role or a database has the same code, but is a refusal.
func OutOfConnections(err error) bool {
	reported, ok := errors.AsType[*pgconn.PgError](err)
	return ok && reported.Code == CodeTooMany && reported.Routine != "InitializeSessionUserId" &&
		reported.Routine != "CheckMyDatabase"
}

// LockedOut reports whether a login failed because of pg_hba.conf, a password or the role, which a restart keeps.
func LockedOut(err error) bool {
	return HasCode(err, CodeNoLogin) || HasCode(err, CodeNoPassword) || HasCode(err, CodeForbidden)
}

// SQLSTATE codes that the engine handles.
const (
	CodeForbidden     = "42501" // insufficient_privilege
	CodeDuplicate     = "42710" // duplicate_object
	CodeUndefined     = "42704" // undefined_object
	CodeInUse         = "55006" // object_in_use
	CodeLockTimeout   = "55P03" // lock_not_available
	CodeNoSlotLeft    = "53400" // configuration_limit_exceeded
	CodeUndefinedFile = "58P01" // undefined_file: a segment of the WAL is gone
)

// HasCode reports whether err is a PostgreSQL error with the given SQLSTATE.
func HasCode(err error, code string) bool {
	var refused *pgconn.PgError
	return errors.As(err, &refused) && refused.Code == code
}
