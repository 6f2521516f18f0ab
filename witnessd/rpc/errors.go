package rpc

import (
	"context"
	"errors"
	"math/rand/v2"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/admission"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// domain is the domain of the witness's ErrorInfo details.
const domain = "witnessd"

// Reasons of the API layer, in addition to those of packages pair and arbiter.
const (
	reasonNoLeader       pair.Reason = "NO_LEADER"       // nothing was changed; retry
	reasonNotLeader      pair.Reason = "NOT_LEADER"      // between nodes: nothing was changed; try another
	reasonBusy           pair.Reason = "BUSY"            // nothing was changed; retry
	reasonOutcomeUnknown pair.Reason = "OUTCOME_UNKNOWN" // check the state before retrying
	reasonBadRequest     pair.Reason = "BAD_REQUEST"     // the message is invalid
	reasonGroup          pair.Reason = "GROUP_CHANGE"    // a membership change failed
	reasonCut            pair.Reason = "STREAM_CUT"      // the response is incomplete; repeat the call
	reasonStopping       pair.Reason = "STOPPING"        // this node is shutting down; use another
	reasonTooManyPairs   pair.Reason = "TOO_MANY_PAIRS"
	reasonTooOften       pair.Reason = "TOO_MANY_HEARTBEATS"
	reasonTooManyCalls   pair.Reason = "TOO_MANY_CALLS"
	reasonInternal       pair.Reason = "INTERNAL"

	reasonNodeBehind      pair.Reason = "NODE_BEHIND"      // a node lacks entries; nothing was changed
	reasonNodeUnreachable pair.Reason = "NODE_UNREACHABLE" // a new node does not answer; nothing was changed
)

// NodeBehind returns the refusal of an operation that needs an up-to-date node.
func NodeBehind(detail, do string) *pair.Refusal {
	return &pair.Refusal{Reason: reasonNodeBehind, Detail: detail, Do: do}
}

// NodeUnreachable returns the refusal to add an unreachable node, which would raise the quorum without ever
// voting.
func NodeUnreachable(node, address string) *pair.Refusal {
	return &pair.Refusal{Reason: reasonNodeUnreachable, Detail: node + " is unreachable at " + address,
		Do: "start it with join: true, then retry"}
}

// code returns the gRPC code of a reason. Unlisted reasons describe a state that must change first.
func code(reason pair.Reason) codes.Code {
	switch reason {
	case pair.ReasonUnknownPair, pair.ReasonNoProcedure, campaign.ReasonUnknown:
		return codes.NotFound
	case pair.ReasonNameTaken:
		return codes.AlreadyExists
	case pair.ReasonBadSpec, reasonBadRequest:
		return codes.InvalidArgument
	case pair.ReasonStaleRevision, pair.ReasonStaleTerm, pair.ReasonStaleEpoch, pair.ReasonChangeUndecided,
		arbiter.ReasonSessionReplaced, reasonCut:
		return codes.Aborted
	case reasonUnauthenticated:
		return codes.Unauthenticated
	case reasonPermissionDenied:
		return codes.PermissionDenied
	case arbiter.ReasonTooManySessions, reasonTooManyPairs, reasonTooOften, reasonTooManyCalls, reasonTooFast,
		ledger.ReasonTooManyTokens:
		return codes.ResourceExhausted
	case reasonNoLeader, reasonNotLeader, reasonBusy, reasonStopping:
		return codes.Unavailable
	case reasonOutcomeUnknown:
		return codes.Unknown // not Unavailable, which clients retry automatically
	case reasonInternal:
		return codes.Internal
	default:
		return codes.FailedPrecondition
	}
}

// turnedBy returns the metric label for a refusal caused by a limit, or "". Permission failures are counted where
// they are detected, because some are reported to the caller under another reason.
func turnedBy(reason pair.Reason) string {
	switch reason {
	case arbiter.ReasonTooManySessions, arbiter.ReasonHostClaimed:
		return turnedSessions
	case reasonTooOften:
		return turnedHeartbeats
	case reasonTooManyCalls:
		return admission.Calls
	case reasonTooManyPairs:
		return turnedPairs
	case reasonTooFast, ledger.ReasonTooManyTokens, ledger.ReasonTokenUnknown, ledger.ReasonTokenExpired,
		ledger.ReasonTokenHost:
		return turnedEnrolment
	case reasonBadRequest, pair.ReasonBadSpec:
		return turnedRequest
	default:
		return ""
	}
}

// failure converts an error to a gRPC status. name is the pair as the client named it, if any.
func (s *Server) failure(err error, name string) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	var refusal *pair.Refusal
	switch {
	case errors.As(err, &refusal):
	case errors.Is(err, arbiter.ErrUnknownPair):
		refusal = &pair.Refusal{Reason: pair.ReasonUnknownPair, Detail: "there is no pair " + name,
			Do: "see witnessctl pair list"}
	case errors.Is(err, arbiter.ErrNotLeading):
		refusal = &pair.Refusal{Reason: reasonNotLeader, Detail: "this node is not the leader"}
	case errors.Is(err, arbiter.ErrBusy):
		refusal = &pair.Refusal{Reason: reasonBusy, Detail: "the witness is busy", Do: "try again"}
	case errors.Is(err, arbiter.ErrOutcomeUnknown):
		refusal = &pair.Refusal{Reason: reasonOutcomeUnknown,
			Detail: "the leader was lost; the change may or may not have been applied",
			Do:     "check the pair before retrying"}
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	default:
		refusal = &pair.Refusal{Reason: reasonInternal, Detail: err.Error()}
	}
	return s.refused(refusal, name)
}

// refused converts a refusal to a gRPC status and counts it, which happens once, on the refusing node. The texts
// are truncated: they may quote the caller's input, and a status that overflows the headers reaches the client as
// INTERNAL.
func (s *Server) refused(r *pair.Refusal, name string) error {
	if why := turnedBy(r.Reason); why != "" {
		s.turned(why)
	}
	r, name = brief(r), cutTo(name, maxWord)
	info := &errdetails.ErrorInfo{
		Reason: string(r.Reason), Domain: domain, Metadata: map[string]string{"node": s.node},
	}
	for key, value := range map[string]string{"pair": name, "do": r.Do, "leader": s.group.Leader()} {
		if value != "" {
			info.Metadata[key] = value
		}
	}
	if r.Reason == reasonNoLeader && s.noMember(s.group.Status()) {
		info.Metadata[noMemberKey] = "true"
	}
	details := []protoadapt.MessageV1{info}
	if r.Reason == reasonBusy { // with jitter
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(patience + rand.N(2*patience))})
	}
	st := status.New(code(r.Reason), r.Error())
	if detailed, err := st.WithDetails(details...); err == nil {
		st = detailed
	}
	return st.Err()
}

// logUnaudited counts and logs a refused change that is not recorded in the history.
func (s *Server) logUnaudited(ctx context.Context, method string, err error) {
	if turnedBy(reasonOf(err)) == "" { // otherwise it was already counted
		s.turned(turnedRefusals)
	}
	s.logRefusal(ctx, callerOf(ctx), method, status.Convert(err).Message())
}

// logRefusal logs a refused call. It is rate-limited per caller, so that no client can flood the log.
func (s *Server) logRefusal(ctx context.Context, c caller, method, why string) {
	if s.refusals.take(c.key(), s.uptime()) {
		s.log.WarnContext(ctx, "call refused", "call", short(method), "caller", c.who.String(), "from", c.from,
			"why", cut(why))
	}
}

// brief shortens a refusal to fit into gRPC headers or a relay batch.
func brief(r *pair.Refusal) *pair.Refusal {
	return &pair.Refusal{Reason: r.Reason, Detail: cut(r.Detail), Do: cut(r.Do)}
}

// reasonOf returns the reason in a gRPC error from the witness, or "".
func reasonOf(err error) pair.Reason {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == domain {
			return pair.Reason(info.GetReason())
		}
	}
	return ""
}

// unheard reports whether a failed call never reached a leader, and therefore changed nothing.
func unheard(err error) bool {
	switch reasonOf(err) {
	case reasonNotLeader, reasonNoLeader:
		return true
	default:
		return false
	}
}
