package backend

import (
	"context"
	"math/rand/v2"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// noMemberKey marks a NO_LEADER refusal from a node that is not a member. The witness may well have a leader.
const noMemberKey = "no_member"

// Deny counts and logs a failed permission check, and returns its refusal.
func (b *Backend) Deny(ctx context.Context, c Caller, method, why string) *pair.Refusal {
	b.CountRejection(apierr.RejectedRight)
	b.LogRefusal(ctx, c, method, why)
	refusal := &pair.Refusal{Reason: apierr.ReasonPermissionDenied, Detail: MethodName(method) + ": " + why,
		Do: "use a certificate that permits this call; see docs/reference/security.md"}
	if c.Identity.IsZero() || c.CertExpired(b.Wall) {
		refusal.Reason = apierr.ReasonUnauthenticated
	}
	return refusal
}

// ToStatus converts an error to a gRPC status. name is the pair as the client named it, if any.
func (b *Backend) ToStatus(err error, name string) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	refusal := apierr.ToRefusal(err, name)
	if refusal == nil {
		return status.FromContextError(err).Err()
	}
	return b.Refuse(refusal, name)
}

// Refuse converts a refusal to a gRPC status and counts it, which happens once, on the refusing node. The texts
// are truncated: they may quote the caller's input, and a status that overflows the headers reaches the client as
// INTERNAL.
func (b *Backend) Refuse(r *pair.Refusal, name string) error {
	if why := apierr.RejectionLabel(r.Reason); why != "" {
		b.CountRejection(why)
	}
	r = limits.TruncateRefusal(r)
	name = limits.Truncate(name, limits.IDBytes)
	info := &errdetails.ErrorInfo{
		Reason: string(r.Reason), Domain: apierr.Domain, Metadata: map[string]string{"node": b.NodeID},
	}
	for key, value := range map[string]string{"pair": name, "do": r.Do, "leader": b.Group.Leader()} {
		if value != "" {
			info.Metadata[key] = value
		}
	}
	if r.Reason == apierr.ReasonNoLeader && b.NotMember(b.Group.Status()) {
		info.Metadata[noMemberKey] = "true"
	}
	details := []protoadapt.MessageV1{info}
	if r.Reason == apierr.ReasonBusy { // with jitter
		delay := limits.LeaderWaitTimeout + rand.N(2*limits.LeaderWaitTimeout)
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(delay)})
	}
	st := status.New(apierr.GRPCCode(r.Reason), r.Error())
	if detailed, err := st.WithDetails(details...); err == nil {
		st = detailed
	}
	return st.Err()
}

// LogRefusal logs a refused call. It is rate-limited per caller, so that no client can flood the log.
func (b *Backend) LogRefusal(ctx context.Context, c Caller, method, why string) {
	if b.Refusals.Allow(c.LimitKey(), b.Uptime()) {
		b.Log.WarnContext(ctx, "call refused", "call", MethodName(method), "caller", c.Identity.String(), "from", c.Address,
			"why", limits.TruncateText(why))
	}
}

// refusalRate keeps one caller's refusals from flooding the history and the log.
func refusalRate() limits.Rate { return limits.Rate{Burst: 20, PerSecond: 1.0 / 10} }

// MethodName returns a gRPC method's name without its service.
func MethodName(method string) string { return method[strings.LastIndexByte(method, '/')+1:] }

// StoppingError returns StoppingRefusal as a gRPC status.
func (b *Backend) StoppingError() error { return b.Refuse(b.StoppingRefusal(), "") }

// StoppingRefusal sends a client to another node because this one is shutting down.
func (b *Backend) StoppingRefusal() *pair.Refusal {
	return &pair.Refusal{Reason: apierr.ReasonStopping, Detail: "node " + b.NodeID + " is shutting down",
		Do: "use another node"}
}
