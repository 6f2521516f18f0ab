package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ErrClosed is returned by calls and watches of a client that was closed.
var ErrClosed = errors.New("the client is closed")

// RefusalError means that the witness refused a request. The refused attempt changed nothing.
type RefusalError struct {
	// Endpoint is the node that responded.
	Endpoint string
	// Reason is the reason code, such as "UNKNOWN_PAIR"; see [ReasonOf]. A code is never renamed. If the response had
	// none, Reason is the name of its gRPC code.
	Reason string
	// Detail explains the refusal to people. Its wording may change.
	Detail string
	// Remedy tells people what to do. It may be empty.
	Remedy string
	// Metadata is that of the response's google.rpc.ErrorInfo.
	Metadata map[string]string
	// OutcomeUnknown is set if an earlier attempt of an [Idempotent] call got no response. That attempt may have
	// succeeded, and may be the cause of this refusal.
	OutcomeUnknown bool

	status *status.Status
}

// Error returns the detail, the reason and the remedy in one line.
func (e *RefusalError) Error() string {
	text := e.Detail
	if e.Reason != "" {
		text += " (" + e.Reason + ")"
	}
	if e.Remedy != "" {
		text += "; " + e.Remedy
	}
	if e.OutcomeUnknown {
		text += "; an earlier attempt got no response and may have been accepted"
	}
	return text
}

// GRPCStatus returns the code and details that the node sent, with the text of Error. [status.Code] uses it.
func (e *RefusalError) GRPCStatus() *status.Status {
	if e.status == nil {
		return status.New(codes.FailedPrecondition, e.Error())
	}
	st := e.status.Proto()
	st.Message = e.Error()
	return status.FromProto(st)
}

// ReasonOf returns the reason code of a [*RefusalError], or of a gRPC status error from a stream. It returns
// REASON_UNSPECIFIED for any other error, and for a code that is newer than this package.
func ReasonOf(err error) witnessv1.Reason {
	if refusal, ok := errors.AsType[*RefusalError](err); ok {
		return parseReason(refusal.Reason)
	}
	return parseReason(errorInfo(status.Convert(err)).GetReason())
}

// KindOf returns the kind of an event, or EVENT_KIND_UNSPECIFIED for a kind that is newer than this package.
func KindOf(event *witnessv1.Event) witnessv1.EventKind {
	return witnessv1.EventKind(witnessv1.EventKind_value["EVENT_KIND_"+event.GetKind()])
}

func parseReason(code string) witnessv1.Reason {
	return witnessv1.Reason(witnessv1.Reason_value["REASON_"+code])
}

// isTransient reports whether the cause of a refusal goes away by itself within moments.
func (e *RefusalError) isTransient() bool {
	reason := parseReason(e.Reason)
	return reason == witnessv1.Reason_REASON_CHANGE_UNDECIDED || reason == witnessv1.Reason_REASON_STALE_TERM
}

// UnavailableError means that no node gave a result: the time ran out, every node failed the TLS handshake or is no
// member, or the response to a request that must not be sent twice was lost.
type UnavailableError struct {
	// Attempts holds the most recent failure of each endpoint, sorted by endpoint.
	Attempts []Attempt
	// NoLeader is set if a node responded and the witness has no leader.
	NoLeader bool
	// OutcomeUnknown is set if a request for a change was sent and got no response. It may have succeeded: read the
	// current state before you send it again.
	OutcomeUnknown bool
}

// Attempt is the failure of one endpoint.
type Attempt struct {
	// Endpoint is the node's address.
	Endpoint string
	// Detail explains the failure to people. Its wording may change.
	Detail string
	// Remedy tells people what to do before this endpoint can work. It is empty if a retry may succeed.
	Remedy string

	timedOut bool // the request was sent, and its time ran out
}

// Error lists the endpoints and their failures.
func (e *UnavailableError) Error() string {
	if len(e.Attempts) == 0 {
		return "no endpoint answered in time"
	}
	var b strings.Builder
	separator := ""
	for i, a := range e.Attempts {
		b.WriteString(separator + a.Endpoint)
		// A failure with a remedy is a long sentence, so neighbors with the same one share it.
		if separator = ", "; a.Remedy == "" || i+1 == len(e.Attempts) || e.Attempts[i+1].Detail != a.Detail {
			b.WriteString(": " + a.Detail)
			separator = "; "
		}
	}
	if e.OutcomeUnknown {
		b.WriteString("; the request was sent, and it is not known whether it was accepted")
	}
	return b.String()
}

// Remedy returns the first remedy of any attempt, or "" if there is none.
func (e *UnavailableError) Remedy() string {
	for _, a := range e.Attempts {
		if a.Remedy != "" {
			return a.Remedy
		}
	}
	return ""
}

// GRPCStatus returns a status with code Unavailable. If the outcome is unknown the code is Unknown, because generic
// gRPC middleware retries Unavailable.
func (e *UnavailableError) GRPCStatus() *status.Status {
	if e.OutcomeUnknown {
		return status.New(codes.Unknown, e.Error())
	}
	return status.New(codes.Unavailable, e.Error())
}

// isPermanent reports whether every endpoint has failed in a way that retrying cannot fix.
func (e *UnavailableError) isPermanent(endpoints int) bool {
	return len(e.Attempts) == endpoints && !slices.ContainsFunc(e.Attempts, func(a Attempt) bool { return a.Remedy == "" })
}

func (e *UnavailableError) findAttempt(endpoint string) (index int, found bool) {
	return slices.BinarySearchFunc(e.Attempts, endpoint,
		func(a Attempt, endpoint string) int { return cmp.Compare(a.Endpoint, endpoint) })
}

func (e *UnavailableError) recordAttempt(a Attempt) {
	if i, found := e.findAttempt(a.Endpoint); found {
		e.Attempts[i] = a
	} else {
		e.Attempts = slices.Insert(e.Attempts, i, a)
	}
}

func (e *UnavailableError) recordDialError(endpoint string, err error) {
	a := Attempt{Endpoint: endpoint, Detail: err.Error()}
	if handshake, ok := errors.AsType[*handshakeError](err); ok {
		a.Detail = handshake.detail
		a.Remedy = handshake.remedy
	}
	e.recordAttempt(a)
}

// addMissing lists the endpoints whose dial was abandoned because another node connected first. When there is no
// leader, these are the nodes to look at.
func (e *UnavailableError) addMissing(endpoints []string) {
	for _, endpoint := range endpoints {
		if _, found := e.findAttempt(endpoint); e.NoLeader && !found {
			e.recordDialError(endpoint, errDialTimeout)
		}
	}
}

// finalError returns the error of a call or watch that gives up.
func (e *UnavailableError) finalError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &CanceledError{OutcomeUnknown: e.OutcomeUnknown}
	}
	// A node that was still working on the request may be the leader, or in contact with it.
	if slices.ContainsFunc(e.Attempts, func(a Attempt) bool { return a.timedOut }) {
		e.NoLeader = false
	}
	return e
}

// CanceledError means that the caller canceled the context. It matches [context.Canceled] in [errors.Is].
type CanceledError struct {
	// OutcomeUnknown is set if a request for a change had been sent. It may have succeeded.
	OutcomeUnknown bool
}

// Error returns "interrupted".
func (*CanceledError) Error() string { return "interrupted" }

// Unwrap returns [context.Canceled].
func (*CanceledError) Unwrap() error { return context.Canceled }

// GRPCStatus returns a status with code Canceled.
func (e *CanceledError) GRPCStatus() *status.Status { return status.New(codes.Canceled, e.Error()) }
