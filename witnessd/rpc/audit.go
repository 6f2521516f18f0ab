package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// auditedCall is a call on the leader, with the details that its audit record needs.
type auditedCall struct {
	method   string
	req      any
	pair     pair.ID // resolved on arrival, because the call may remove the pair
	pairName string
	basedOn  protocol.Revision // the revision the change was based on; initially the revision on arrival
	// recorded is set if the audit record is already written, or is part of the change's own log entry.
	recorded bool
}

type auditedCallKey struct{}

func (s *Server) startAudit(ctx context.Context, method string, req any) (context.Context, *auditedCall) {
	a := &auditedCall{method: method, req: req}
	a.pair, a.pairName, a.basedOn = s.subjectOf(req)
	return context.WithValue(ctx, auditedCallKey{}, a), a
}

// auditedCallOf returns the call that the current handler serves.
func auditedCallOf(ctx context.Context) *auditedCall {
	a, _ := ctx.Value(auditedCallKey{}).(*auditedCall)
	return a
}

// auditor implements admin.Auditor for the call that startAudit has put into the context.
type auditor struct{ *Server }

// SetBasedOn notes the revision on which the leader evaluated the call.
func (s auditor) SetBasedOn(ctx context.Context, r protocol.Revision) { auditedCallOf(ctx).basedOn = r }

// Commit commits a ledger entry together with its audit record, so that losing the leader leaves both or neither.
// With a nil entry it commits only the record, before the response is sent. Changes that package pair decides
// have their own events that name the caller, and are audited afterwards.
func (s auditor) Commit(ctx context.Context, answer any, entry []byte) error {
	a := auditedCallOf(ctx)
	record := s.toAudit(ctx, a, answer, ledger.OutcomeOK)
	a.recorded = true
	if entry == nil {
		return s.node.Group.Record(ctx, ledger.EncodeAudit(record))
	}
	return s.node.Group.Record(ctx, record.With(entry))
}

// RecordIntent audits a membership or leadership change before it is made. Such a change is not a ledger entry, and
// may cost this node the leadership that it needs to write the record.
func (s auditor) RecordIntent(ctx context.Context) error {
	return s.node.Group.Record(ctx, ledger.EncodeAudit(s.toAudit(ctx, auditedCallOf(ctx), nil, ledger.OutcomeStarted)))
}

// finishAudit records a requested change before the caller gets the response, including changes that were refused or
// have an unknown outcome.
func (s *Server) finishAudit(ctx context.Context, a *auditedCall, answer any, err error) {
	r := s.rights[a.method]
	if !r.change || apierr.NeverReachedLeader(err) {
		return
	}
	outcome := outcomeOf(err)
	if m, ok := answer.(*witnessv1.ConfigureResponse); ok && m.GetPair().GetShared().GetTrial() {
		outcome = ledger.OutcomeStarted // the hosts may still refuse it; CONFIGURATION_KEPT or _TAKEN_BACK follows
	}
	refused := err != nil && outcome != ledger.OutcomeUnknown
	if refused && !a.recorded && !s.shouldAuditRefusal(ctx, r, err) {
		if apierr.ReasonOf(err) != apierr.ReasonNoCA { // routine: every host checks daily whether the witness has a CA
			s.logUnaudited(ctx, a.method, err)
		}
		return
	}
	record := s.toAudit(ctx, a, answer, outcome)
	if err != nil { // a refused request can have any length
		record.Asked.Request = limits.TruncateText(record.Asked.Request)
	}
	ctx = logqueue.Audit(ctx) // these lines are the only record if the Raft log gets none
	s.node.Log.InfoContext(ctx, "change requested", "call", record.Asked.Call, "pair", record.PairName, "by", record.By,
		"from", record.Asked.From, "outcome", outcome)
	// A former leader cannot write the entry.
	if a.recorded || (err == nil && s.endsLeadership(a.req)) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limits.LeaderWaitTimeout)
	defer cancel()
	if err := s.node.Group.Record(ctx, ledger.EncodeAudit(record)); err != nil {
		s.node.Log.ErrorContext(ctx, "cannot write the audit record of a change", "call", record.Asked.Call, "by", record.By,
			"error", err)
	}
}

// endsLeadership reports whether a successful request ends this node's leadership.
func (s *Server) endsLeadership(req any) bool {
	switch m := req.(type) {
	case *witnessv1.TransferLeadershipRequest:
		return true
	case *witnessv1.RemoveNodeRequest:
		return m.GetId() == s.node.NodeID
	default:
		return false
	}
}

// shouldAuditRefusal reports whether a refusal goes into the history, which is bounded. Guessed tokens and failed
// renewals are only logged and counted. Refusals of users are recorded up to a rate limit.
func (s *Server) shouldAuditRefusal(ctx context.Context, r right, err error) bool {
	switch reason := apierr.ReasonOf(err); {
	case r.kind == identity.User, reason == ledger.ReasonTokenExpired, reason == ledger.ReasonTokenHost:
		return s.node.Refusals.Allow("kept "+backend.CallerOf(ctx).LimitKey(), s.node.Uptime())
	default:
		return false
	}
}

func (s *Server) toAudit(ctx context.Context, a *auditedCall, answer any, outcome string) ledger.Audit {
	c := backend.CallerOf(ctx)
	m := ledger.Audit{At: s.node.Wall(), By: auditName(c, a.req), Asked: ledger.AuditDetails{
		Call: backend.MethodName(a.method), From: limits.Truncate(c.Address, limits.IDBytes),
		Request: requestJSON(a.req, answer),
		BasedOn: a.basedOn, Outcome: outcome,
	}}
	m.Pair = a.pair
	m.PairName = a.pairName
	if m.Pair == "" { // the call may have created the pair
		m.Pair, m.PairName, _ = s.subjectOf(a.req)
	}
	return m
}

// auditName returns the caller's name for the history. Without authentication it is the name given in the request.
func auditName(c backend.Caller, req any) string {
	claimed := ""
	if m, ok := req.(interface{ GetBy() string }); ok {
		claimed = m.GetBy()
	}
	switch {
	case !c.Authenticated && claimed == "":
		return "somebody, not proved"
	case !c.Authenticated:
		return limits.Truncate(claimed, limits.IDBytes) + ", not proved"
	}
	if m, ok := req.(*witnessv1.EnrollRequest); ok {
		token, _ := identity.ParseToken(m.GetToken()) // only calls with a valid token are recorded
		return "token " + limits.Truncate(token.ID, limits.IDBytes)
	}
	return c.Identity.String()
}

// outcomeOf returns the audit outcome of a call: OK, a refusal's reason, or unknown. Other errors, such as an
// exceeded deadline, do not show whether the change was made.
func outcomeOf(err error) string {
	if err == nil {
		return ledger.OutcomeOK
	}
	if r := apierr.ReasonOf(err); r != "" && r != apierr.ReasonInternal {
		return string(r)
	}
	return ledger.OutcomeUnknown
}

// subjectOf identifies the pair or cluster that a request refers to. An unknown one has only a name.
func (s *Server) subjectOf(req any) (_ pair.ID, name string, _ protocol.Revision) {
	switch m := req.(type) {
	case clusterRequest:
		r, _ := s.node.Ledger.FindCluster(m.GetCluster())
		return r.ID, cmp.Or(r.Name, limits.Truncate(m.GetCluster(), limits.IDBytes)), r.Revision
	case interface{ GetPair() string }:
		name = m.GetPair()
	case interface{ GetName() string }:
		name = m.GetName()
	}
	r, _ := s.node.FindRecord(name)
	return r.ID, cmp.Or(r.Name, limits.Truncate(name, limits.IDBytes)), r.Revision
}

// requestJSON returns a request as one line of JSON, without secrets and certificate requests, and with the id of any
// credential that it created. The output is compacted because protojson randomizes its whitespace.
func requestJSON(req, answer any) string {
	m, ok := req.(proto.Message)
	if !ok {
		return ""
	}
	m = proto.Clone(m)
	// Truncate each string separately, so that a long junk value cannot hide later fields. Accepted values fit the
	// limit.
	limits.Trimmer{Omit: isSecretField, Text: limits.TruncateText, MaxItems: math.MaxInt}.Trim(m.ProtoReflect())
	raw, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	var b bytes.Buffer
	if err != nil || json.Compact(&b, raw) != nil {
		return ""
	}
	if what, id := createdCredential(answer); id != "" {
		comma := ","
		if b.Len() == len("{}") {
			comma = ""
		}
		b.Truncate(b.Len() - 1)
		fmt.Fprintf(&b, "%s%q:%q}", comma, what, id)
	}
	return b.String()
}

// isSecretField reports whether a request field must be left out of audit records.
func isSecretField(name string) bool { return strings.Contains(name, "token") || name == "request" }

// createdCredential identifies the revocable credential in a response: a certificate by its serial number, a token by
// its id.
func createdCredential(answer any) (what, id string) {
	switch m := answer.(type) {
	case interface{ GetSerial() string }:
		return "serial", m.GetSerial()
	case *witnessv1.CreateTokenResponse:
		return "token", m.GetKept().GetId()
	default:
		return "", ""
	}
}

// logUnaudited counts and logs a refused change that is not recorded in the history.
func (s *Server) logUnaudited(ctx context.Context, method string, err error) {
	if apierr.RejectionLabel(apierr.ReasonOf(err)) == "" { // otherwise it was already counted
		s.node.CountRejection(apierr.RejectedRefusals)
	}
	s.node.LogRefusal(ctx, backend.CallerOf(ctx), method, status.Convert(err).Message())
}
