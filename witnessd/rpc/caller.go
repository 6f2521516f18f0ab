package rpc

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/witnessd/witnessd/internal/admission"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The reasons of refusals for want of a right.
const (
	reasonUnauthenticated  pair.Reason = "UNAUTHENTICATED"   // show a certificate
	reasonPermissionDenied pair.Reason = "PERMISSION_DENIED" // the certificate does not give the right
)

// What a node says of a caller whose call it passes on. Only nodes are believed.
const (
	callerIdentity = "witness-caller"
	callerAddress  = "witness-caller-address"
	// nobody stands for a caller that has shown no certificate.
	nobody = "nobody"
)

// caller is who makes a call, and from where.
type caller struct {
	who    identity.Identity // nobody: no certificate was shown
	from   string            // address
	proven bool              // false: with --insecure, where everybody may do everything
	passed bool              // a node tells of the caller; it has signed the request
	// shown is the certificate of the connection; nil: none, or a node tells of the caller.
	shown *x509.Certificate
}

// key names the caller where something is counted of each.
func (c caller) key() string {
	if c.who.IsZero() {
		return admission.NetworkOf(c.from)
	}
	return c.who.URI().String()
}

// expired says whether a person's certificate is over. Connections outlive certificates, for a date must not stop a
// primary; but whoever gives orders must have the right at that moment.
func (c caller) expired(wall func() int64) bool {
	return c.who.Kind == identity.User && c.shown != nil && wall() > c.shown.NotAfter.UnixMilli()
}

func (c caller) overSince() string {
	return "the certificate of " + c.who.String() + " ran out on " + c.shown.NotAfter.UTC().Format(time.DateOnly)
}

// callerKey finds the caller in a context that was admitted.
type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// words are what the leader is told of the caller.
func (c caller) words() []string {
	var w []string
	switch {
	case !c.who.IsZero():
		w = append(w, callerIdentity, c.who.URI().String())
	case c.proven:
		w = append(w, callerIdentity, nobody)
	}
	if c.from != "" {
		w = append(w, callerAddress, c.from)
	}
	return w
}

// connected is who is at the other end of the connection.
func connected(ctx context.Context) caller {
	var c caller
	p, ok := peer.FromContext(ctx)
	if !ok {
		return c
	}
	if p.Addr != nil {
		c.from = p.Addr.String()
	}
	if info, ok := p.AuthInfo.(identity.Info); ok {
		c.who, c.proven = info.Peer, true
		if chain := info.TLS.PeerCertificates; len(chain) > 0 {
			c.shown = chain[0]
		}
	}
	return c
}

// seen is the caller as the connection shows it, or as a node tells of the one who called it.
func (s *Server) seen(ctx context.Context) (caller, *pair.Refusal) {
	c := connected(ctx)
	if c.proven && c.who.Kind != identity.Node {
		return c, nil
	}
	// Without proof nobody is believed less than anybody else: the address is as good as the rest.
	if told := metadata.ValueFromIncomingContext(ctx, callerAddress); len(told) == 1 {
		c.from = told[0]
	}
	told := metadata.ValueFromIncomingContext(ctx, callerIdentity)
	if !c.proven || len(told) == 0 {
		return c, nil
	}
	if !s.isMember(c.who.Name) {
		return c, badRequest("revoke its certificate", "%v tells of a caller, and is no node of the witness any more", c.who)
	}
	c.shown = nil
	if told[0] == nobody {
		c.who, c.passed = identity.Identity{}, true
		return c, nil
	}
	u, err := url.Parse(told[0])
	if err != nil {
		return c, badRequest("", "identity of the caller: %v", err)
	}
	who, err := identity.Parse(u)
	if err != nil {
		return c, badRequest("", "%v", err)
	}
	if who.Witness != c.who.Witness {
		return c, badRequest("", "%v passes on a call of %v", c.who, who)
	}
	c.who, c.passed = who, true
	return c, nil
}

// admit finds out who calls, and refuses those who have no right to the call.
func (s *Server) admit(ctx context.Context, method string) (context.Context, error) {
	r, known := s.rights[method]
	c, bad := s.seen(ctx)
	switch {
	case bad != nil:
		return nil, s.refused(bad, "")
	case s.identity == nil:
		return context.WithValue(ctx, callerKey{}, c), nil
	case !known:
		return nil, s.refused(s.denied(ctx, c, method, short(method)+" is nobody's right"), "")
	case c.expired(s.wall):
		return nil, s.refused(s.denied(ctx, c, method, c.overSince()), "")
	}
	if why := r.admits(c.who); why != "" {
		return nil, s.refused(s.denied(ctx, c, method, why), "")
	}
	return context.WithValue(ctx, callerKey{}, c), nil
}

// begin counts a call of a user, on the node that the user has called. Each stream is work for the leader.
func (s *Server) begin(ctx context.Context) error {
	c := callerOf(ctx)
	if c.who.Kind != identity.User || c.passed || s.calls.enter(c.key(), callsOfOne) {
		return nil
	}
	return s.refused(&pair.Refusal{Reason: reasonTooManyCalls, Do: "end some, or share one watch among their readers",
		Detail: fmt.Sprintf("%v has %d calls under way on this node", c.who, callsOfOne)}, "")
}

func (s *Server) ended(ctx context.Context) {
	if c := callerOf(ctx); c.who.Kind == identity.User && !c.passed {
		s.calls.leave(c.key())
	}
}

// isMember says whether a node takes part in the witness. One that was removed keeps its certificate until somebody
// revokes it.
func (s *Server) isMember(node string) bool {
	return slices.ContainsFunc(s.nodes(), func(n ledger.Node) bool { return n.ID == node }) ||
		slices.ContainsFunc(s.group.Status().Members, func(m Member) bool { return m.ID == node })
}

func (s *Server) denied(ctx context.Context, c caller, method, why string) *pair.Refusal {
	s.turned(turnedRight)
	s.logRefusal(ctx, c, method, why)
	refusal := &pair.Refusal{Reason: reasonPermissionDenied, Detail: short(method) + ": " + why,
		Do: "use a certificate that has the right; see docs/security.md"}
	if c.who.IsZero() || c.expired(s.wall) {
		refusal.Reason = reasonUnauthenticated
	}
	return refusal
}

// admitUnary admits a call, and writes into the request who asks: the certificate says so, not the caller.
func (s *Server) admitUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	ctx, err := s.admit(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	defer s.ended(ctx)
	if m, ok := req.(proto.Message); ok {
		callerOf(ctx).sign(m)
	}
	if renewal, ok := req.(*witnessv1.RenewRequest); ok {
		if err := s.admitKey(ctx, renewal); err != nil {
			return nil, err
		}
	}
	return handler(ctx, req)
}

// sign puts the caller's name in the place of whatever the request says. A program that acts for somebody else says
// so there, and is named first.
func (c caller) sign(m proto.Message) {
	if !c.proven || c.passed || c.who.Kind != identity.User {
		return
	}
	field := m.ProtoReflect().Descriptor().Fields().ByName("by")
	if field == nil || field.Kind() != protoreflect.StringKind {
		return
	}
	name, said := c.who.Name, m.ProtoReflect().Get(field).String()
	if said != "" && said != name {
		name += " for " + said
	}
	m.ProtoReflect().Set(field, protoreflect.ValueOfString(cutTo(name, maxText)))
}

// admitPair refuses a user whose labels are not those of the pair that the request names. It is asked where the call is
// answered: another node may not have heard yet of labels that the leader knows.
func (s *Server) admitPair(ctx context.Context, method string, req any) error {
	c := callerOf(ctx)
	if s.rights[method].scope != scopePair || len(c.who.Labels) == 0 {
		return nil
	}
	named, ok := req.(interface{ GetPair() string })
	if !ok || named.GetPair() == "" {
		return nil // the call itself says that the pair is not named
	}
	if record, ok := s.recorded(named.GetPair()); ok && s.mayTouch(c, record.ID) {
		return nil
	}
	_ = s.denied(ctx, c, method, "no pair "+cutTo(named.GetPair(), maxWord)+" with the labels of "+c.who.String())
	// As if it were not there: whoever may not see a pair learns nothing from guessing names.
	return s.failure(arbiter.ErrUnknownPair, named.GetPair())
}

// admitStream is admitUnary for streams.
func (s *Server) admitStream(
	srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	ctx, err := s.admit(ss.Context(), info.FullMethod)
	if err != nil {
		return err
	}
	if err := s.begin(ctx); err != nil {
		return err
	}
	defer s.ended(ctx)
	return handler(srv, &admitted{ServerStream: ss, ctx: ctx, caller: callerOf(ctx), server: s, method: info.FullMethod})
}

type admitted struct {
	grpc.ServerStream
	ctx    context.Context
	caller caller
	server *Server
	method string
}

func (a *admitted) Context() context.Context { return a.ctx }

// SendMsg ends a stream when its reader's certificate is over.
func (a *admitted) SendMsg(m any) error {
	if c := a.caller; c.expired(a.server.wall) {
		return a.server.refused(a.server.denied(a.ctx, c, a.method, c.overSince()), "")
	}
	return a.ServerStream.SendMsg(m)
}
