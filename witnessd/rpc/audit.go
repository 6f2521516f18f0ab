package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// auditedCall is a call on the leader, with the details that its audit record needs.
type auditedCall struct {
	method   string
	req      any
	pair     pair.ID // resolved on arrival, because the call may remove the pair
	pairName string
	basedOn  pair.Revision // the revision the change was based on; initially the revision on arrival
	// recorded is set if the audit record is already written, or is part of the change's own log entry.
	recorded bool
}

type auditedCallKey struct{}

func (s *Server) startAudit(ctx context.Context, method string, req any) (context.Context, *auditedCall) {
	r, name := s.pairOf(req)
	a := &auditedCall{method: method, req: req, pair: r.ID, pairName: name, basedOn: r.Revision}
	return context.WithValue(ctx, auditedCallKey{}, a), a
}

// auditedCallOf returns the call that the current handler serves.
func auditedCallOf(ctx context.Context) *auditedCall {
	a, _ := ctx.Value(auditedCallKey{}).(*auditedCall)
	return a
}

// commitAudited commits a ledger entry together with its audit record, so that losing the leader leaves both or neither.
// With a nil entry it commits only the record, before the response is sent. Changes that package pair decides
// have their own events that name the caller, and are audited afterwards.
func (s *Server) commitAudited(ctx context.Context, answer any, entry []byte) error {
	a := auditedCallOf(ctx)
	record := s.toAudit(ctx, a, answer, ledger.OutcomeOK)
	a.recorded = true
	if entry == nil {
		return s.group.Record(ctx, ledger.EncodeAudit(record))
	}
	return s.group.Record(ctx, record.With(entry))
}

// auditIntent audits a membership or leadership change before it is made. Such a change is not a ledger entry, and
// may cost this node the leadership that it needs to write the record.
func (s *Server) auditIntent(ctx context.Context) error {
	if !s.ledger.Audits() {
		return nil
	}
	return s.group.Record(ctx, ledger.EncodeAudit(s.toAudit(ctx, auditedCallOf(ctx), nil, ledger.OutcomeStarted)))
}

// finishAudit records a requested change before the caller gets the response, including changes that were refused or
// have an unknown outcome.
func (s *Server) finishAudit(ctx context.Context, a *auditedCall, answer any, err error) {
	r := s.rights[a.method]
	if !r.change || unheard(err) {
		return
	}
	outcome := outcomeOf(err)
	if m, ok := answer.(*witnessv1.ConfigureResponse); ok && m.GetPair().GetShared().GetTrial() {
		outcome = ledger.OutcomeStarted // the hosts may still refuse it; CONFIGURATION_KEPT or _TAKEN_BACK follows
	}
	refused := err != nil && outcome != ledger.OutcomeUnknown
	if refused && !a.recorded && !s.shouldAuditRefusal(ctx, r, err) {
		if reasonOf(err) != reasonNoAuthority { // routine: every host checks daily whether the witness has a CA
			s.logUnaudited(ctx, a.method, err)
		}
		return
	}
	record := s.toAudit(ctx, a, answer, outcome)
	if err != nil { // a refused request can have any length
		record.Asked.Request = cut(record.Asked.Request)
	}
	s.log.InfoContext(ctx, "change requested", "call", record.Asked.Call, "pair", record.PairName, "by", record.By,
		"from", record.Asked.From, "outcome", outcome)
	// A node of an older release would stop at the entry, and a former leader cannot write it.
	if a.recorded || !s.ledger.Audits() || err == nil && s.endsLeadership(a.req) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	if err := s.group.Record(ctx, ledger.EncodeAudit(record)); err != nil {
		s.log.ErrorContext(ctx, "cannot write the audit record of a change", "call", record.Asked.Call, "by", record.By,
			"error", err)
	}
}

// endsLeadership reports whether a successful request ends this node's leadership.
func (s *Server) endsLeadership(req any) bool {
	switch m := req.(type) {
	case *witnessv1.TransferLeadershipRequest:
		return true
	case *witnessv1.RemoveNodeRequest:
		return m.GetId() == s.node
	default:
		return false
	}
}

// shouldAuditRefusal reports whether a refusal goes into the history, which is bounded. Guessed tokens and failed
// renewals are only logged and counted. Refusals of users are recorded up to a rate limit.
func (s *Server) shouldAuditRefusal(ctx context.Context, r right, err error) bool {
	switch reason := reasonOf(err); {
	case r.kind == identity.User, reason == ledger.ReasonTokenExpired, reason == ledger.ReasonTokenHost:
		return s.refusals.take("kept "+callerOf(ctx).key(), s.uptime())
	default:
		return false
	}
}

func (s *Server) toAudit(ctx context.Context, a *auditedCall, answer any, outcome string) ledger.Audit {
	c := callerOf(ctx)
	m := ledger.Audit{At: s.wall(), By: c.auditName(a.req), Asked: ledger.Asked{
		Call: short(a.method), From: cutTo(c.from, maxWord), Request: requestJSON(a.req, answer),
		BasedOn: a.basedOn, Outcome: outcome,
	}}
	if m.Pair, m.PairName = a.pair, a.pairName; m.Pair == "" { // the call may have created the pair
		r, name := s.pairOf(a.req)
		m.Pair, m.PairName = r.ID, name
	}
	return m
}

// auditName returns the caller's name for the history. Without authentication it is the name given in the request.
func (c caller) auditName(req any) string {
	said := ""
	if m, ok := req.(interface{ GetBy() string }); ok {
		said = m.GetBy()
	}
	switch {
	case !c.proven && said == "":
		return "somebody, not proved"
	case !c.proven:
		return cutTo(said, maxWord) + ", not proved"
	}
	if m, ok := req.(*witnessv1.EnrollRequest); ok {
		token, _ := identity.ParseToken(m.GetToken()) // only calls with a valid token are recorded
		return "token " + cutTo(token.ID, maxWord)
	}
	return c.who.String()
}

// outcomeOf returns the audit outcome of a call: OK, a refusal's reason, or unknown. Other errors, such as an
// exceeded deadline, do not show whether the change was made.
func outcomeOf(err error) string {
	if err == nil {
		return ledger.OutcomeOK
	}
	if r := reasonOf(err); r != "" && r != reasonInternal {
		return string(r)
	}
	return ledger.OutcomeUnknown
}

// pairOf returns the ledger's record of the pair that a request refers to, and the pair's name.
func (s *Server) pairOf(req any) (r pair.Record, name string) {
	switch m := req.(type) {
	case interface{ GetPair() string }:
		name = m.GetPair()
	case interface{ GetName() string }:
		name = m.GetName()
	}
	r, _ = s.recorded(name)
	return r, cmp.Or(r.Name, cutTo(name, maxWord))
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
	trimmer{without: isSecretField, text: cut, list: math.MaxInt}.trim(m.ProtoReflect())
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

// createdCredential identifies the revocable credential in a response: a certificate by its serial number, a token by its
// id.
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
