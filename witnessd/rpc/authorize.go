package rpc

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/url"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// Metadata with which a node identifies the caller of a forwarded call. It is trusted only from nodes.
const (
	callerIdentity = "witness-caller"
	callerAddress  = "witness-caller-address"
	// anonymousCaller is the identity of a caller without a certificate.
	anonymousCaller = "nobody"
)

func expiryMessage(c backend.Caller) string {
	return "the certificate of " + c.Identity.String() + " expired on " + c.Cert.NotAfter.UTC().Format(time.DateOnly)
}

// callerMetadata returns the key-value pairs that identify a caller to the leader.
func callerMetadata(c backend.Caller) []string {
	var w []string
	switch {
	case !c.Identity.IsZero():
		w = append(w, callerIdentity, c.Identity.URI().String())
	case c.Authenticated:
		w = append(w, callerIdentity, anonymousCaller)
	}
	if c.Address != "" {
		w = append(w, callerAddress, c.Address)
	}
	return w
}

// connectionPeer returns the peer at the other end of the connection.
func connectionPeer(ctx context.Context) backend.Caller {
	var c backend.Caller
	p, ok := peer.FromContext(ctx)
	if !ok {
		return c
	}
	if p.Addr != nil {
		c.Address = p.Addr.String()
	}
	if info, ok := p.AuthInfo.(identity.Info); ok {
		c.Identity = info.Peer
		c.Authenticated = true
		if chain := info.TLS.PeerCertificates; len(chain) > 0 {
			c.Cert = chain[0]
		}
	}
	return c
}

// identifyCaller returns the connection's peer or, if a node forwarded the call, the original caller.
func (s *Server) identifyCaller(ctx context.Context) (backend.Caller, *pair.Refusal) {
	c := connectionPeer(ctx)
	if c.Authenticated && c.Identity.Kind != identity.Node {
		return c, nil
	}
	// With --insecure nothing is verified, so the forwarded address is accepted from any peer.
	if values := metadata.ValueFromIncomingContext(ctx, callerAddress); len(values) == 1 {
		c.Address = values[0]
	}
	values := metadata.ValueFromIncomingContext(ctx, callerIdentity)
	if !c.Authenticated || len(values) == 0 {
		return c, nil
	}
	if !s.node.IsMember(c.Identity.Name) {
		return c, apierr.BadRequest("revoke its certificate", "%v forwarded a call, but is no longer a member of the witness",
			c.Identity)
	}
	c.Cert = nil
	if values[0] == anonymousCaller {
		c.Identity = identity.Identity{}
		c.Forwarded = true
		return c, nil
	}
	u, err := url.Parse(values[0])
	if err != nil {
		return c, apierr.BadRequest("", "identity of the caller: %v", err)
	}
	who, err := identity.Parse(u)
	if err != nil {
		return c, apierr.BadRequest("", "%v", err)
	}
	if who.Witness != c.Identity.Witness {
		return c, apierr.BadRequest("", "%v forwarded a call from %v, which belongs to another witness", c.Identity, who)
	}
	c.Identity = who
	c.Forwarded = true
	return c, nil
}

// authorizeCall identifies the caller, checks its right to the method, and returns a context that carries the caller.
func (s *Server) authorizeCall(ctx context.Context, method string) (context.Context, error) {
	r, known := s.rights[method]
	c, bad := s.identifyCaller(ctx)
	switch {
	case bad != nil:
		return nil, s.node.Refuse(bad, "")
	case s.node.Identity == nil:
		return backend.WithCaller(ctx, c), nil
	case !known:
		return nil, s.node.Refuse(s.node.Deny(ctx, c, method,
			backend.MethodName(method)+" is not permitted for any caller"), "")
	case c.CertExpired(s.node.Wall):
		return nil, s.node.Refuse(s.node.Deny(ctx, c, method, expiryMessage(c)), "")
	}
	// The node that has forwarded a call has checked its metadata.
	if why := r.denialReason(c.Identity, c.Forwarded || wire.IsTeamScopeAccepted(ctx)); why != "" {
		return nil, s.node.Refuse(s.node.Deny(ctx, c, method, why), "")
	}
	return backend.WithCaller(ctx, c), nil
}

// acquireCallSlot enforces the limit on a user's concurrent calls, on the node that the user called. Every stream adds
// load on the leader.
func (s *Server) acquireCallSlot(ctx context.Context) error {
	c := backend.CallerOf(ctx)
	if c.Identity.Kind != identity.User || c.Forwarded || s.calls.Acquire(c.LimitKey(), maxCallsPerUser) {
		return nil
	}
	return s.node.Refuse(&pair.Refusal{Reason: apierr.ReasonTooManyCalls,
		Do:     "close some of them, or share one watch between clients",
		Detail: fmt.Sprintf("%v has %d calls in progress on this node", c.Identity, maxCallsPerUser)}, "")
}

func (s *Server) releaseCallSlot(ctx context.Context) {
	if c := backend.CallerOf(ctx); c.Identity.Kind == identity.User && !c.Forwarded {
		s.calls.Release(c.LimitKey())
	}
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
		setByField(backend.CallerOf(ctx), m)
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
func setByField(c backend.Caller, m proto.Message) {
	if !c.Authenticated || c.Forwarded || c.Identity.Kind != identity.User {
		return
	}
	field := m.ProtoReflect().Descriptor().Fields().ByName("by")
	if field == nil || field.Kind() != protoreflect.StringKind {
		return
	}
	name := c.Identity.Name
	claimed := m.ProtoReflect().Get(field).String()
	if claimed != "" && claimed != name {
		name += " for " + claimed
	}
	m.ProtoReflect().Set(field, protoreflect.ValueOfString(limits.Truncate(name, limits.TextBytes)))
}

// authorizePair refuses a user whose labels do not match the requested pair or cluster. It runs on the node that
// serves the call, because a follower's labels may be stale.
func (s *Server) authorizePair(ctx context.Context, method string, req any) error {
	c := backend.CallerOf(ctx)
	if s.rights[method].scope != scopePair || len(c.Identity.Labels) == 0 {
		return nil
	}
	if named, ok := req.(clusterRequest); ok {
		return s.authorizeCluster(ctx, method, named.GetCluster())
	}
	named, ok := req.(interface{ GetPair() string })
	if !ok || named.GetPair() == "" {
		return nil // the handler reports the missing name
	}
	if record, ok := s.node.FindRecord(named.GetPair()); ok && s.node.CanAccess(c, record.ID) {
		return nil
	}
	_ = s.node.Deny(ctx, c, method,
		"no pair "+limits.Truncate(named.GetPair(), limits.IDBytes)+" with the labels of "+c.Identity.String())
	// Report the pair as unknown, so that guessing names reveals nothing.
	return s.node.ToStatus(leader.ErrUnknownPair, named.GetPair())
}

// clusterRequest is a request that names a cluster.
type clusterRequest interface{ GetCluster() string }

func (s *Server) authorizeCluster(ctx context.Context, method, nameOrID string) error {
	c := backend.CallerOf(ctx)
	if r, ok := s.node.Ledger.FindCluster(nameOrID); ok && s.node.CanAccess(c, r.ID) {
		return nil
	}
	_ = s.node.Deny(ctx, c, method,
		"no cluster "+limits.Truncate(nameOrID, limits.IDBytes)+" with the labels of "+c.Identity.String())
	return s.node.Refuse(cluster.RefuseUnknown(nameOrID), nameOrID)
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
	return handler(srv, &authorizedStream{ServerStream: ss, ctx: ctx, caller: backend.CallerOf(ctx), server: s,
		method: info.FullMethod})
}

type authorizedStream struct {
	grpc.ServerStream
	ctx    context.Context
	caller backend.Caller
	server *Server
	method string
}

func (a *authorizedStream) Context() context.Context { return a.ctx }

// SendMsg fails once the caller's certificate has expired.
func (a *authorizedStream) SendMsg(m any) error {
	if c := a.caller; c.CertExpired(a.server.node.Wall) {
		return a.server.node.Refuse(a.server.node.Deny(a.ctx, c, a.method, expiryMessage(c)), "")
	}
	return a.ServerStream.SendMsg(m)
}

// checkRenewalKey refuses a renewal for any key but the one that authenticated the connection. Otherwise a thief could
// obtain a certificate for a new key and survive the revocation of the stolen one. It runs on the node that the
// host called.
func (s *Server) checkRenewalKey(ctx context.Context, req *witnessv1.RenewRequest) error {
	c := backend.CallerOf(ctx)
	if len(req.GetRequest()) > limits.CertRequestBytes {
		return s.node.Refuse(apierr.BadRequest("", "the certificate request is too large (%d bytes)",
			len(req.GetRequest())), "")
	}
	if c.Cert == nil {
		return nil // the forwarding node has checked
	}
	block, _ := pem.Decode([]byte(req.GetRequest()))
	if block == nil {
		return s.node.Refuse(apierr.BadRequest("", "the certificate request is not PEM-encoded"), "")
	}
	asked, err := x509.ParseCertificateRequest(block.Bytes) // the signer verifies possession of the key
	if err != nil || !bytes.Equal(asked.RawSubjectPublicKeyInfo, c.Cert.RawSubjectPublicKeyInfo) {
		bad := apierr.BadRequest("enroll again for a new key", "the certificate request is not for the current key of %v",
			c.Identity)
		s.node.LogRefusal(ctx, c, witnessv1.EnrollService_Renew_FullMethodName, bad.Error())
		return s.node.Refuse(bad, "")
	}
	return nil
}
