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

// Reasons for failed authentication and authorization.
const (
	reasonUnauthenticated  pair.Reason = "UNAUTHENTICATED"   // a valid certificate is required
	reasonPermissionDenied pair.Reason = "PERMISSION_DENIED" // the certificate does not permit the call
)

// Metadata with which a node identifies the caller of a forwarded call. It is trusted only from nodes.
const (
	callerIdentity = "witness-caller"
	callerAddress  = "witness-caller-address"
	// anonymousCaller is the identity of a caller without a certificate.
	anonymousCaller = "nobody"
)

// caller identifies the client that makes a call.
type caller struct {
	who    identity.Identity // zero without a certificate
	from   string
	proven bool // false with --insecure, which permits everything
	passed bool // the call came through another node, which has already set its "by" field
	// shown is the connection's client certificate; nil if there is none or the call was forwarded.
	shown *x509.Certificate
}

// key returns the key for per-caller limits: the identity, or the network of an anonymous caller.
func (c caller) key() string {
	if c.who.IsZero() {
		return admission.NetworkOf(c.from)
	}
	return c.who.URI().String()
}

// certExpired reports whether a user's certificate has expired. Connections outlive certificates so that an expiry
// cannot stop a primary, but a user needs a valid certificate for every call.
func (c caller) certExpired(wall func() int64) bool {
	return c.who.Kind == identity.User && c.shown != nil && wall() > c.shown.NotAfter.UnixMilli()
}

func (c caller) expiryMessage() string {
	return "the certificate of " + c.who.String() + " expired on " + c.shown.NotAfter.UTC().Format(time.DateOnly)
}

// callerKey is the context key of the authorized caller.
type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// callerMetadata returns the key-value pairs that identify a caller to the leader.
func (c caller) callerMetadata() []string {
	var w []string
	switch {
	case !c.who.IsZero():
		w = append(w, callerIdentity, c.who.URI().String())
	case c.proven:
		w = append(w, callerIdentity, anonymousCaller)
	}
	if c.from != "" {
		w = append(w, callerAddress, c.from)
	}
	return w
}

// connectionPeer returns the peer at the other end of the connection.
func connectionPeer(ctx context.Context) caller {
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

// identifyCaller returns the connection's peer or, if a node forwarded the call, the original caller.
func (s *Server) identifyCaller(ctx context.Context) (caller, *pair.Refusal) {
	c := connectionPeer(ctx)
	if c.proven && c.who.Kind != identity.Node {
		return c, nil
	}
	// With --insecure nothing is verified, so the forwarded address is accepted from any peer.
	if told := metadata.ValueFromIncomingContext(ctx, callerAddress); len(told) == 1 {
		c.from = told[0]
	}
	told := metadata.ValueFromIncomingContext(ctx, callerIdentity)
	if !c.proven || len(told) == 0 {
		return c, nil
	}
	if !s.isMember(c.who.Name) {
		return c, badRequest("revoke its certificate", "%v forwarded a call, but is no longer a member of the witness",
			c.who)
	}
	c.shown = nil
	if told[0] == anonymousCaller {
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
		return c, badRequest("", "%v forwarded a call from %v, which belongs to another witness", c.who, who)
	}
	c.who, c.passed = who, true
	return c, nil
}

// authorizeCall identifies the caller, checks its right to the method, and returns a context that carries the caller.
func (s *Server) authorizeCall(ctx context.Context, method string) (context.Context, error) {
	r, known := s.rights[method]
	c, bad := s.identifyCaller(ctx)
	switch {
	case bad != nil:
		return nil, s.refused(bad, "")
	case s.identity == nil:
		return context.WithValue(ctx, callerKey{}, c), nil
	case !known:
		return nil, s.refused(s.denied(ctx, c, method, short(method)+" is not permitted for any caller"), "")
	case c.certExpired(s.wall):
		return nil, s.refused(s.denied(ctx, c, method, c.expiryMessage()), "")
	}
	if why := r.denialReason(c.who); why != "" {
		return nil, s.refused(s.denied(ctx, c, method, why), "")
	}
	return context.WithValue(ctx, callerKey{}, c), nil
}

// acquireCallSlot enforces the limit on a user's concurrent calls, on the node that the user called. Every stream adds load
// on the leader.
func (s *Server) acquireCallSlot(ctx context.Context) error {
	c := callerOf(ctx)
	if c.who.Kind != identity.User || c.passed || s.calls.enter(c.key(), maxCallsPerUser) {
		return nil
	}
	return s.refused(&pair.Refusal{Reason: reasonTooManyCalls, Do: "close some of them, or share one watch between " +
		"clients",
		Detail: fmt.Sprintf("%v has %d calls in progress on this node", c.who, maxCallsPerUser)}, "")
}

func (s *Server) releaseCallSlot(ctx context.Context) {
	if c := callerOf(ctx); c.who.Kind == identity.User && !c.passed {
		s.calls.leave(c.key())
	}
}

// isMember reports whether a node belongs to the witness. A removed node's certificate stays valid until it is
// revoked.
func (s *Server) isMember(node string) bool {
	return slices.ContainsFunc(s.nodes(), func(n ledger.Node) bool { return n.ID == node }) ||
		slices.ContainsFunc(s.group.Status().Members, func(m Member) bool { return m.ID == node })
}

func (s *Server) denied(ctx context.Context, c caller, method, why string) *pair.Refusal {
	s.turned(turnedRight)
	s.logRefusal(ctx, c, method, why)
	refusal := &pair.Refusal{Reason: reasonPermissionDenied, Detail: short(method) + ": " + why,
		Do: "use a certificate that permits this call; see docs/security.md"}
	if c.who.IsZero() || c.certExpired(s.wall) {
		refusal.Reason = reasonUnauthenticated
	}
	return refusal
}

// authorizeUnary is the interceptor that authorizes a call and sets its "by" field from the caller's certificate.
func (s *Server) authorizeUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	ctx, err := s.authorizeCall(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if err := s.acquireCallSlot(ctx); err != nil {
		return nil, err
	}
	defer s.releaseCallSlot(ctx)
	if m, ok := req.(proto.Message); ok {
		callerOf(ctx).setByField(m)
	}
	if renewal, ok := req.(*witnessv1.RenewRequest); ok {
		if err := s.checkRenewalKey(ctx, renewal); err != nil {
			return nil, err
		}
	}
	return handler(ctx, req)
}

// setByField overwrites the request's "by" field with the authenticated name. If the field names another person, on
// whose behalf a program acts, the result is "program for person".
func (c caller) setByField(m proto.Message) {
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

// authorizePair refuses a user whose labels do not match the requested pair. It runs on the node that serves the
// call, because a follower's labels may be stale.
func (s *Server) authorizePair(ctx context.Context, method string, req any) error {
	c := callerOf(ctx)
	if s.rights[method].scope != scopePair || len(c.who.Labels) == 0 {
		return nil
	}
	named, ok := req.(interface{ GetPair() string })
	if !ok || named.GetPair() == "" {
		return nil // the handler reports the missing name
	}
	if record, ok := s.recorded(named.GetPair()); ok && s.mayTouch(c, record.ID) {
		return nil
	}
	_ = s.denied(ctx, c, method, "no pair "+cutTo(named.GetPair(), maxWord)+" with the labels of "+c.who.String())
	// Report the pair as unknown, so that guessing names reveals nothing.
	return s.failure(arbiter.ErrUnknownPair, named.GetPair())
}

// authorizeStream is the interceptor that authorizes a stream.
func (s *Server) authorizeStream(
	srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	ctx, err := s.authorizeCall(ss.Context(), info.FullMethod)
	if err != nil {
		return err
	}
	if err := s.acquireCallSlot(ctx); err != nil {
		return err
	}
	defer s.releaseCallSlot(ctx)
	return handler(srv, &authorizedStream{ServerStream: ss, ctx: ctx, caller: callerOf(ctx), server: s, method: info.FullMethod})
}

type authorizedStream struct {
	grpc.ServerStream
	ctx    context.Context
	caller caller
	server *Server
	method string
}

func (a *authorizedStream) Context() context.Context { return a.ctx }

// SendMsg fails once the caller's certificate has expired.
func (a *authorizedStream) SendMsg(m any) error {
	if c := a.caller; c.certExpired(a.server.wall) {
		return a.server.refused(a.server.denied(a.ctx, c, a.method, c.expiryMessage()), "")
	}
	return a.ServerStream.SendMsg(m)
}
