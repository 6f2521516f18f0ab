// Package apierr defines the refusal reasons of the witness's API, and maps errors to reasons and reasons to gRPC codes
// and metric labels.
package apierr

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Reasons for failed authentication and authorization.
const (
	ReasonUnauthenticated  pair.Reason = "UNAUTHENTICATED"   // a valid certificate is required
	ReasonPermissionDenied pair.Reason = "PERMISSION_DENIED" // the certificate does not permit the call
)

// Reasons for refusing an enrollment.
const (
	ReasonNoCA               pair.Reason = "NO_AUTHORITY"
	ReasonTooManyEnrollments pair.Reason = "TOO_MANY_ENROLMENTS"
)

// Domain is the domain of the witness's ErrorInfo details.
const Domain = "witnessd"

// Reasons of the API layer, in addition to those of packages pair and leader.
const (
	ReasonNoLeader          pair.Reason = "NO_LEADER"       // nothing was changed; retry
	ReasonNotLeader         pair.Reason = "NOT_LEADER"      // between nodes: nothing was changed; try another
	ReasonBusy              pair.Reason = "BUSY"            // nothing was changed; retry
	ReasonOutcomeUnknown    pair.Reason = "OUTCOME_UNKNOWN" // check the state before retrying
	ReasonBadRequest        pair.Reason = "BAD_REQUEST"     // the message is invalid
	ReasonGroupChange       pair.Reason = "GROUP_CHANGE"    // a membership change failed
	ReasonStreamCut         pair.Reason = "STREAM_CUT"      // the response is incomplete; repeat the call
	ReasonStopping          pair.Reason = "STOPPING"        // this node is shutting down; use another
	ReasonTooManyPairs      pair.Reason = "TOO_MANY_PAIRS"
	ReasonTooManyClusters   pair.Reason = "TOO_MANY_CLUSTERS"
	ReasonTooManyHeartbeats pair.Reason = "TOO_MANY_HEARTBEATS"
	ReasonTooManyCalls      pair.Reason = "TOO_MANY_CALLS"
	ReasonInternal          pair.Reason = "INTERNAL"

	ReasonNodeBehind      pair.Reason = "NODE_BEHIND"      // a node lacks entries or a feature; nothing was changed
	ReasonNodeUnreachable pair.Reason = "NODE_UNREACHABLE" // a new node does not answer; nothing was changed
)

// NodeBehind returns the refusal of an operation that needs an up-to-date node.
func NodeBehind(detail, do string) *pair.Refusal {
	return &pair.Refusal{Reason: ReasonNodeBehind, Detail: detail, Do: do}
}

// NodeUnreachable returns the refusal to add an unreachable node, which would raise the quorum without ever
// voting.
func NodeUnreachable(node, address string) *pair.Refusal {
	return &pair.Refusal{Reason: ReasonNodeUnreachable, Detail: node + " is unreachable at " + address,
		Do: "start it, then retry"}
}

// GRPCCode returns the gRPC code of a reason. Unlisted reasons describe a state that must change first.
func GRPCCode(reason pair.Reason) codes.Code {
	switch reason {
	case pair.ReasonUnknownPair, pair.ReasonNoProcedure, campaign.ReasonUnknown, cluster.ReasonUnknownCluster:
		return codes.NotFound
	case pair.ReasonNameTaken:
		return codes.AlreadyExists
	case pair.ReasonBadSpec, ReasonBadRequest:
		return codes.InvalidArgument
	case pair.ReasonStaleRevision, pair.ReasonStaleTerm, pair.ReasonStaleEpoch, pair.ReasonChangeUndecided,
		leader.ReasonSessionReplaced, ReasonStreamCut:
		return codes.Aborted
	case ReasonUnauthenticated:
		return codes.Unauthenticated
	case ReasonPermissionDenied:
		return codes.PermissionDenied
	case leader.ReasonTooManySessions, ReasonTooManyPairs, ReasonTooManyHeartbeats, ReasonTooManyCalls,
		ReasonTooManyEnrollments, ledger.ReasonTooManyTokens, ReasonTooManyClusters:
		return codes.ResourceExhausted
	case ReasonNoLeader, ReasonNotLeader, ReasonBusy, ReasonStopping:
		return codes.Unavailable
	case ReasonOutcomeUnknown:
		return codes.Unknown // not Unavailable, which clients retry automatically
	case ReasonInternal:
		return codes.Internal
	default:
		return codes.FailedPrecondition
	}
}

// ReasonOf returns the reason in a gRPC error from the witness, or "".
func ReasonOf(err error) pair.Reason { return pair.Reason(InfoOf(err).GetReason()) }

// InfoOf returns the details of a refusal in a gRPC error from the witness, or nil.
func InfoOf(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == Domain {
			return info
		}
	}
	return nil
}

// NeverReachedLeader reports whether a failed call never reached a leader, and therefore changed nothing.
func NeverReachedLeader(err error) bool {
	switch ReasonOf(err) {
	case ReasonNotLeader, ReasonNoLeader:
		return true
	default:
		return false
	}
}

// ToRefusal converts an error about the named pair to a refusal. It returns nil for a context error.
func ToRefusal(err error, name string) *pair.Refusal {
	var refusal *pair.Refusal
	switch {
	case errors.As(err, &refusal):
	case errors.Is(err, leader.ErrUnknownPair):
		refusal = &pair.Refusal{Reason: pair.ReasonUnknownPair, Detail: "there is no pair " + name,
			Do: "see witnessctl pair list"}
	case errors.Is(err, leader.ErrNotLeading):
		refusal = &pair.Refusal{Reason: ReasonNotLeader, Detail: "this node is not the leader"}
	case errors.Is(err, leader.ErrBusy):
		refusal = &pair.Refusal{Reason: ReasonBusy, Detail: "the witness is busy", Do: "try again"}
	case errors.Is(err, leader.ErrOutcomeUnknown):
		refusal = &pair.Refusal{Reason: ReasonOutcomeUnknown,
			Detail: "the leader was lost; the change may or may not have been applied",
			Do:     "check the pair before retrying"}
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return nil
	default:
		refusal = &pair.Refusal{Reason: ReasonInternal, Detail: err.Error()}
	}
	return refusal
}

// reasonQuorumAtRisk means that a membership change would leave no reachable majority. Nothing was changed.
const reasonQuorumAtRisk pair.Reason = "QUORUM_AT_RISK"

// BadRequest returns a BAD_REQUEST refusal with the remedy do.
func BadRequest(do, format string, args ...any) *pair.Refusal {
	return &pair.Refusal{Reason: ReasonBadRequest, Detail: fmt.Sprintf(format, args...), Do: do}
}

// QuorumAtRisk returns the refusal of a membership change that would cost the quorum.
func QuorumAtRisk(detail string) *pair.Refusal {
	return &pair.Refusal{Reason: reasonQuorumAtRisk, Detail: detail,
		Do: "check the node's name and address against witnessctl status; first start or remove the nodes that are down"}
}

// SuccessorUnreachable refuses to hand the leadership to a node that agents could not reach.
func SuccessorUnreachable(detail string) *pair.Refusal {
	return &pair.Refusal{Reason: ReasonNodeUnreachable, Detail: detail,
		Do: "check that node's firewall and its API address in witnessctl status, or choose another node"}
}

// RequireSupport refuses a feature whose log entries an older node could not read. known is true if every node can.
func RequireSupport(known bool, what string) *pair.Refusal {
	if known {
		return nil
	}
	return NodeBehind("not every node runs a release that supports "+what, "upgrade all nodes; see witnessctl status")
}
