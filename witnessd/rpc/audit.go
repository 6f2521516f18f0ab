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

// asked is a call on the leader, with what the history will tell of it.
type asked struct {
	method   string
	req      any
	pair     pair.ID // as it was called when the call came: the change may have removed it
	pairName string
	basedOn  pair.Revision // what the pair's change was decided on; before that is known, what it was when the call came
	// recorded: it is told already, or will be by the entry in the log that makes the change.
	recorded bool
}

type askedKey struct{}

func (s *Server) asks(ctx context.Context, method string, req any) (context.Context, *asked) {
	r, name := s.pairOf(req)
	a := &asked{method: method, req: req, pair: r.ID, pairName: name, basedOn: r.Revision}
	return context.WithValue(ctx, askedKey{}, a), a
}

// askedOf is the call that a handler answers.
func askedOf(ctx context.Context) *asked {
	a, _ := ctx.Value(askedKey{}).(*asked)
	return a
}

// change puts an entry into the log together with who asked for it: a leader that is lost leaves both or neither.
// Without an entry the record is all, and is there before the answer is. What pairs decide has events of its own that
// name the asker, and is recorded afterwards.
func (s *Server) change(ctx context.Context, answer any, entry []byte) error {
	a := askedOf(ctx)
	record := s.toAudit(ctx, a, answer, ledger.OutcomeOK)
	a.recorded = true
	if entry == nil {
		return s.group.Record(ctx, ledger.EncodeAudit(record))
	}
	return s.group.Record(ctx, record.With(entry))
}

// announce records a change to the nodes before it is carried out: it is none of the ledger's, and may take the
// leadership away from this node, which could then record nothing.
func (s *Server) announce(ctx context.Context) error {
	if !s.ledger.Audits() {
		return nil
	}
	return s.group.Record(ctx, ledger.EncodeAudit(s.toAudit(ctx, askedOf(ctx), nil, ledger.OutcomeStarted)))
}

// audit records, before the asker has the answer, a change that was asked for: also one that was refused, and one of
// which nobody knows whether it came to pass.
func (s *Server) audit(ctx context.Context, a *asked, answer any, err error) {
	r := s.rights[a.method]
	if !r.change || unheard(err) {
		return
	}
	outcome := outcomeOf(err)
	if m, ok := answer.(*witnessv1.ConfigureResponse); ok && m.GetPair().GetShared().GetTrial() {
		outcome = ledger.OutcomeStarted // the hosts may still refuse it; CONFIGURATION_KEPT or _TAKEN_BACK follows
	}
	refused := err != nil && outcome != ledger.OutcomeUnknown
	if refused && !a.recorded && !s.keepsRefusal(ctx, r, err) {
		if reasonOf(err) != reasonNoAuthority { // every host asks once a day whether somebody signs here
			s.unrecorded(ctx, a.method, err)
		}
		return
	}
	record := s.toAudit(ctx, a, answer, outcome)
	if err != nil { // it may be of any length
		record.Asked.Request = cut(record.Asked.Request)
	}
	s.log.InfoContext(ctx, "change asked for", "call", record.Asked.Call, "pair", record.PairName, "by", record.By,
		"from", record.Asked.From, "outcome", outcome)
	// A node of an older release would stop at the entry; and who does not lead any more cannot write one.
	if a.recorded || !s.ledger.Audits() || err == nil && s.unseats(a.req) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	if err := s.group.Record(ctx, ledger.EncodeAudit(record)); err != nil {
		s.log.ErrorContext(ctx, "change is not in the audited history", "call", record.Asked.Call, "by", record.By,
			"error", err)
	}
}

// unseats says whether this node does not lead any more when a change is done.
func (s *Server) unseats(req any) bool {
	switch m := req.(type) {
	case *witnessv1.TransferLeadershipRequest:
		return true
	case *witnessv1.RemoveNodeRequest:
		return m.GetId() == s.node
	default:
		return false
	}
}

// keepsRefusal says whether a refusal is worth a place in the history, which is bounded. Strangers who guess tokens and
// hosts that renew in vain are in the log and counted; of users a few refusals are kept, and more with time.
func (s *Server) keepsRefusal(ctx context.Context, r right, err error) bool {
	switch reason := reasonOf(err); {
	case r.kind == identity.User, reason == ledger.ReasonTokenExpired, reason == ledger.ReasonTokenHost:
		return s.refusals.take("kept "+callerOf(ctx).key(), s.uptime())
	default:
		return false
	}
}

func (s *Server) toAudit(ctx context.Context, a *asked, answer any, outcome string) ledger.Audit {
	c := callerOf(ctx)
	m := ledger.Audit{At: s.wall(), By: c.name(a.req), Asked: ledger.Asked{
		Call: short(a.method), From: cutTo(c.from, maxWord), Request: compact(a.req, answer),
		BasedOn: a.basedOn, Outcome: outcome,
	}}
	if m.Pair, m.PairName = a.pair, a.pairName; m.Pair == "" { // it may be new
		r, name := s.pairOf(a.req)
		m.Pair, m.PairName = r.ID, name
	}
	return m
}

// name is who asks, for the history. Without proof it is what the request says.
func (c caller) name(req any) string {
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
		token, _ := identity.ParseToken(m.GetToken()) // it was good, else nothing is recorded
		return "token " + cutTo(token.ID, maxWord)
	}
	return c.who.String()
}

// outcomeOf is a refusal's reason, if it is one. What else went wrong, a deadline above all, says nothing of the
// change.
func outcomeOf(err error) string {
	if err == nil {
		return ledger.OutcomeOK
	}
	if r := reasonOf(err); r != "" && r != reasonInternal {
		return string(r)
	}
	return ledger.OutcomeUnknown
}

// pairOf is the pair that a request is about, as the ledger has it and as the request calls it.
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

// compact is a request as JSON on one line, without what is secret or of no use to a reader, and with the name of what
// it brought. protojson varies its spaces on purpose.
func compact(req, answer any) string {
	m, ok := req.(proto.Message)
	if !ok {
		return ""
	}
	m = proto.Clone(m)
	// Texts are cut one by one: what is accepted is not longer, and a long text that means nothing must not hide what
	// comes after it.
	trimmer{without: secretField, text: cut, list: math.MaxInt}.trim(m.ProtoReflect())
	raw, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	var b bytes.Buffer
	if err != nil || json.Compact(&b, raw) != nil {
		return ""
	}
	if what, id := broughtBy(answer); id != "" {
		comma := ","
		if b.Len() == len("{}") {
			comma = ""
		}
		b.Truncate(b.Len() - 1)
		fmt.Fprintf(&b, "%s%q:%q}", comma, what, id)
	}
	return b.String()
}

// secretField says whether a field of a request must not be written down.
func secretField(name string) bool { return strings.Contains(name, "token") || name == "request" }

// broughtBy names what a change has brought into the world, if it can be made void later: a certificate by its serial
// number, a token by its id.
func broughtBy(answer any) (what, id string) {
	switch m := answer.(type) {
	case interface{ GetSerial() string }:
		return "serial", m.GetSerial()
	case *witnessv1.CreateTokenResponse:
		return "token", m.GetKept().GetId()
	default:
		return "", ""
	}
}
