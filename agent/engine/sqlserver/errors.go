package sqlserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	mssql "github.com/microsoft/go-mssqldb"
)

// Class groups errors by how to handle them.
type Class int

// The classes of errors.
const (
	ClassOther        Class = iota // not in the table
	ClassRetry                     // the same statement may succeed in a moment
	ClassWrongHost                 // send the statement to the partner
	ClassPrecondition              // a precondition is not met yet
	ClassHuman                     // needs an operator
	ClassNotMirrored               // there is no session, or no group
	ClassUnavailable               // the database cannot be opened here
	ClassDisk                      // I/O error or full disk
	ClassLogin                     // the login was refused
	ClassDone                      // already in the requested state
	ClassUnreachable               // no connection, or no answer
)

// String names the class.
func (c Class) String() string {
	switch c {
	case ClassRetry:
		return "retry"
	case ClassWrongHost:
		return "wrong host"
	case ClassPrecondition:
		return "precondition"
	case ClassHuman:
		return "human"
	case ClassNotMirrored:
		return "not mirrored"
	case ClassUnavailable:
		return "unavailable"
	case ClassDisk:
		return "disk"
	case ClassLogin:
		return "login"
	case ClassDone:
		return "done"
	case ClassUnreachable:
		return "unreachable"
	default:
		return "other"
	}
}

// Error is a server or connection error for a statement.
type Error struct {
	What   string // the statement, shortened
	Number int32  // SQL Server's; 0 if it did not answer
	Class  Class
	Advice string // the remedy; "" if the table has none
	cause  error
	// refused is set if a running server rejected the agent's login.
	refused bool
}

// Error returns the statement, the cause and the remedy.
func (e *Error) Error() string { return e.What + ": " + e.describeCause() }

// describeCause returns the cause and the remedy.
func (e *Error) describeCause() string {
	var text string
	var server mssql.Error
	switch {
	case errors.As(e.cause, &server):
		parts := []string{fmt.Sprintf("SQL Server error %d: %s", server.Number, strings.TrimSpace(server.Message))}
		// The last error is often generic, and an earlier one has the cause.
		for _, one := range server.All {
			if one.Number != server.Number {
				parts = append(parts, fmt.Sprintf("error %d: %s", one.Number, strings.TrimSpace(one.Message)))
			}
		}
		text = strings.Join(parts, "; ")
	case e.cause != nil:
		text = e.cause.Error()
	default:
		text = e.Class.String()
	}
	if e.Advice != "" {
		text += " (" + e.Advice + ")"
	}
	return text
}

// Unwrap returns the driver's error.
func (e *Error) Unwrap() error { return e.cause }

// ClassOf returns the class of an error that a Client returned; ClassOther for any other.
func ClassOf(err error) Class {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Class
	}
	return ClassOther
}

// NumberOf returns SQL Server's number in an error that a Client returned; 0 if it has none.
func NumberOf(err error) int32 {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Number
	}
	return 0
}

// Refusal returns the cause and remedy if a running server is inaccessible to the agent: it denied the login or a
// permission, or it responds but TLS or the agent's own files prevent a login. Otherwise it returns "". A refusal
// is not a hang, and neither a restart nor a failover fixes it.
func Refusal(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && (e.refused || e.Class == ClassLogin) {
		return "SQL Server is running, but the agent cannot use it: " + e.describeCause()
	}
	return ""
}

// refusedError is a failed login to a server that is known to be alive.
type refusedError struct {
	error
	advice string // used if the error table has no remedy
}

func (e *refusedError) Unwrap() error { return e.error }

// fileError is a failure to read the password or the CA file.
type fileError struct{ error }

func (e fileError) Unwrap() error { return e.error }

// newError classifies a driver error. If ctx is done, a connection error also wraps the context's error, which is
// the real cause.
func newError(ctx context.Context, what string, err error) error {
	if err == nil {
		return nil
	}
	e := &Error{What: what, cause: err}
	server, answered := errors.AsType[mssql.Error](err)
	if answered {
		e.Number = server.Number
		found := lookUpError(server.Number)
		// The error that names the situation is not always the last one of a batch.
		for _, one := range server.All {
			if found.class == ClassOther {
				if f := lookUpError(one.Number); f.class != ClassOther {
					found = f
					e.Number = one.Number
				}
			}
		}
		e.Class = found.class
		e.Advice = found.advice
	}
	if refused, ok := errors.AsType[*refusedError](err); ok {
		e.refused = true
		e.Advice = cmp.Or(e.Advice, refused.advice)
		if e.Class != ClassRetry {
			e.Class = ClassLogin
		}
	}
	if answered || e.refused {
		return e
	}
	e.Class = ClassUnreachable
	if cause := ctx.Err(); cause != nil && !errors.Is(err, cause) {
		e.cause = fmt.Errorf("%w: %w", cause, err)
	}
	return e
}

// abbreviateStatement shortens a statement for an error message.
func abbreviateStatement(text string) string {
	text = strings.Join(strings.Fields(strings.TrimPrefix(text, asClusterManager)), " ")
	if strings.HasPrefix(text, "SELECT ") {
		// A list of columns would only hide the cause.
		if _, source, ok := strings.Cut(text, " FROM "); ok {
			return "read " + strings.Fields(source)[0]
		}
		return "read the server's properties"
	}
	const most = 100
	if len(text) > most {
		return text[:most] + "..."
	}
	return text
}

// Remedies shared by several errors.
const (
	adviceAgain     = "the agent retries"
	adviceOther     = "the partner has the other role; check both hosts with witnessctl pair show"
	adviceConnect   = "check that both mirroring endpoints are started and reach each other"
	adviceRebuild   = "remove mirroring and set it up again from a new backup"
	adviceErrorLog  = "read SQL Server's error log on both hosts"
	adviceLogBackup = "back up the transaction log or add space; it cannot be truncated while mirroring is suspended"
	adviceDisk      = "check the disk and SQL Server's error log; run DBCC CHECKDB"
	adviceRole      = "wait until this host has the role, or connect to the other one"
	adviceResources = "the instance is short of memory or of threads"
	adviceFiles     = "check that the agent's account can read the configured password and certificate files"
	adviceHandshake = "the server answers, so check its error log, its limit on connections and its TLS settings: it " +
		"must offer TLS 1.2, and encrypt: strict needs SQL Server 2022 with an installed certificate"
	adviceLogin = "check the name and password; witness-agent setup --login-only creates the agent's login"
)
