package transport

import (
	"errors"
	"fmt"
	"io"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/protocol/wire"
)

// Reasons in a [SessionState] that this package defines. All others come from the peer.
const (
	// ReasonNotReached means that the peer is unreachable, and implies nothing else (rule R11).
	ReasonNotReached = "NOT_REACHED"
	// ReasonMalformed means that the peer sent an invalid message.
	ReasonMalformed = "MALFORMED_MESSAGE"
	// ReasonTLS means that one side rejected the other's certificate.
	ReasonTLS = "TLS_FAILED"
	// ReasonNotPartner means that the partner knows no pair with this host.
	ReasonNotPartner = "NOT_A_PARTNER"
)

var (
	errNotOpened = errors.New("timed out opening the connection")
	errEnded     = errors.New("the peer closed the stream")
)

// malformedError describes an invalid message.
type malformedError struct{ what string }

func (e *malformedError) Error() string { return "malformed message: " + e.what }

// Malformed returns the error for an invalid message.
func Malformed(format string, args ...any) error {
	return &malformedError{what: fmt.Sprintf(format, args...)}
}

// NewRefusal returns a gRPC error with a machine-readable reason.
func NewRefusal(code codes.Code, reason, format string, args ...any) error {
	s := status.Newf(code, format, args...)
	if detailed, err := s.WithDetails(&errdetails.ErrorInfo{Reason: reason, Domain: "witnessd"}); err == nil {
		s = detailed
	}
	return s.Err()
}

// ClassifyError returns a reason code and a message for a connection's error. refused means that an immediate
// retry would fail the same way.
func ClassifyError(err error) (reason, detail string, refused bool) {
	if wrong, ok := errors.AsType[*malformedError](err); ok {
		return ReasonMalformed, wrong.what, true
	}
	if _, ok := errors.AsType[*TLSError](err); ok {
		return ReasonTLS, wire.LimitText(err.Error()), true
	}
	if errors.Is(err, io.EOF) {
		err = errEnded
	}
	s, ok := status.FromError(err)
	if !ok {
		return ReasonNotReached, err.Error(), false
	}
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetReason() != "" {
			// These two codes are transient.
			passing := s.Code() == codes.Unavailable || s.Code() == codes.Aborted
			return wire.LimitText(info.GetReason()), wire.LimitText(s.Message()), !passing
		}
	}
	if s.Code() == codes.Unavailable {
		return ReasonNotReached, wire.LimitText(s.Message()), false
	}
	return ReasonNotReached, wire.LimitText(s.Code().String() + ": " + s.Message()), false
}

// SessionState is the state of the connection to one endpoint.
type SessionState struct {
	Endpoint string
	Node     string // the peer last reached there; empty if none yet
	Up       bool
	Reason   string // machine-readable cause if not up; from the peer or this package
	Detail   string // human-readable cause
	// Forgotten means that a learned endpoint is unreachable and no longer retried.
	Forgotten bool
}
