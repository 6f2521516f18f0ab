package client

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// result is the kind of result of one attempt.
type result int

const (
	succeeded    result = iota
	refused             // the witness decided against the request
	notProcessed        // the node could not decide, and nothing was changed
	noResponse          // it is not known whether anything was changed
	failed              // an error that no other node would avoid
)

// remedyKey is the key of a refusal's remedy in the metadata of its ErrorInfo.
const remedyKey = "do"

// classifyError returns the result of an attempt, with a description if the node is to blame. It goes by codes and
// reasons, never by text.
func classifyError(err error) (_ result, detail string) {
	if err == nil {
		return succeeded, ""
	}
	if isTimeout(err) || errors.Is(err, context.Canceled) {
		return noResponse, "did not answer in time"
	}
	st, ok := status.FromError(err)
	if !ok {
		return failed, err.Error()
	}
	switch st.Code() {
	case codes.Unavailable, codes.Unknown:
		switch reason := ReasonOf(err); {
		case isNoLeader(err), reason == witnessv1.Reason_REASON_BUSY:
			return notProcessed, statusDetail(st)
		case st.Code() == codes.Unknown && reason != witnessv1.Reason_REASON_OUTCOME_UNKNOWN:
			return failed, st.Message()
		case errorInfo(st) != nil:
			return noResponse, statusDetail(st)
		default:
			return noResponse, "ended the connection"
		}
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied, codes.Unauthenticated,
		codes.FailedPrecondition, codes.Aborted, codes.OutOfRange, codes.ResourceExhausted:
		return refused, ""
	default:
		return failed, st.Message()
	}
}

// isTimeout reports whether an attempt ended only because its time ran out. A node that sees the deadline first
// cancels the call.
func isTimeout(err error) bool {
	code := status.Code(err)
	return errors.Is(err, context.DeadlineExceeded) || code == codes.DeadlineExceeded || code == codes.Canceled
}

func isNoLeader(err error) bool {
	reason := ReasonOf(err)
	return reason == witnessv1.Reason_REASON_NO_LEADER || reason == witnessv1.Reason_REASON_NOT_LEADER
}

// noMemberRemedy returns the remedy of a node that was removed or waits to be added, and "" for any other error. Such a
// node refuses with NO_LEADER, so that older clients try the next one, but knows nothing about the witness's leader.
func noMemberRemedy(err error) string {
	if metadata := errorInfo(status.Convert(err)).GetMetadata(); metadata["no_member"] != "" {
		return metadata[remedyKey]
	}
	return ""
}

// statusDetail returns a status's message without the remedy, which the witness appends for clients that show only the
// message.
func statusDetail(st *status.Status) string {
	return strings.TrimSuffix(st.Message(), "; "+errorInfo(st).GetMetadata()[remedyKey])
}

func errorInfo(st *status.Status) *errdetails.ErrorInfo {
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info
		}
	}
	return nil
}

func newRefusal(err error, endpoint string) *RefusalError {
	st := status.Convert(err)
	refusal := &RefusalError{Endpoint: endpoint, Reason: st.Code().String(), Detail: statusDetail(st), status: st}
	if info := errorInfo(st); info != nil {
		refusal.Reason = info.GetReason()
		refusal.Metadata = info.GetMetadata()
		refusal.Remedy = refusal.Metadata[remedyKey]
	}
	return refusal
}
