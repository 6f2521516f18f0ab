package rpc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Authority signs certificates of hosts.
type Authority interface {
	// Issue signs a request (PKCS #10, PEM) for an identity, of which the witness's name is left to it. The error is for
	// the asker.
	Issue(request []byte, who identity.Identity) (certificate []byte, err error)
	// Fingerprint is the SHA-256 of the authority's own certificate. Trusted are the certificates of all authorities that
	// this node trusts, PEM: during a change of authority more than that one.
	Fingerprint() [32]byte
	Trusted() []byte
}

const (
	// defaultToken and maxToken are how long a token works.
	defaultToken = time.Hour
	maxToken     = 24 * time.Hour
	maxRequest   = 16 << 10 // bytes of a request for a certificate
)

// The reasons of refusals that are about enrolment.
const (
	reasonNoAuthority pair.Reason = "NO_AUTHORITY"
	reasonTooFast     pair.Reason = "TOO_MANY_ENROLMENTS"
)

// enrollService gives hosts their certificates. It runs on the leader.
type enrollService struct {
	witnessv1.UnimplementedEnrollServiceServer
	*Server
}

func (e enrollService) mine() (Authority, error) {
	switch {
	case e.authority == nil || e.identity == nil:
		return nil, e.refused(&pair.Refusal{Reason: reasonNoAuthority,
			Detail: "node " + e.node + ", which leads, holds no authority's key",
			Do:     "set authority in the configuration of every node, or make certificates with witnessctl certs host"}, "")
	case !e.ledger.Audits():
		return nil, e.refused(NodeBehind("not every node is up and of a release that knows tokens",
			"start or upgrade all nodes; see witnessctl status"), "")
	}
	return e.authority, nil
}

// CreateToken makes a token for a host.
func (e enrollService) CreateToken(
	ctx context.Context, req *witnessv1.CreateTokenRequest,
) (*witnessv1.CreateTokenResponse, error) {
	a, err := e.mine()
	if err != nil {
		return nil, err
	}
	if bad := checkName("host name", req.GetHost()); bad != nil {
		return nil, e.refused(bad, "")
	}
	valid := cmp.Or(req.GetValid().AsDuration(), defaultToken)
	if valid < time.Second || valid > maxToken {
		return nil, e.refused(badRequest("give it a second to a day", "a token of %v", valid), "")
	}
	token := identity.Token{ID: words(6), Secret: words(32), Authority: a.Fingerprint()}
	kept := ledger.Token{
		ID: token.ID, Hash: token.Hash(), Host: pair.HostID(req.GetHost()), Expires: e.wall() + valid.Milliseconds(),
	}
	answer := &witnessv1.CreateTokenResponse{Token: token.String(), Kept: fromToken(kept)}
	if err := e.change(ctx, answer, ledger.EncodeCreateToken(kept, e.wall())); err != nil {
		return nil, e.failure(err, "")
	}
	return answer, nil
}

// words is so many random bytes as text without dots.
func words(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return base64.RawURLEncoding.EncodeToString(b)
}

func fromToken(t ledger.Token) *witnessv1.Token {
	return &witnessv1.Token{Id: t.ID, Host: string(t.Host), Expires: timestamp(t.Expires)}
}

// ListTokens returns the outstanding tokens.
func (e enrollService) ListTokens(
	ctx context.Context, _ *witnessv1.ListTokensRequest,
) (*witnessv1.ListTokensResponse, error) {
	if err := e.group.Read(ctx); err != nil {
		return nil, e.failure(err, "")
	}
	m := &witnessv1.ListTokensResponse{}
	for _, t := range e.ledger.Tokens() {
		if t.Expires >= e.wall() {
			m.Tokens = append(m.Tokens, fromToken(t))
		}
	}
	return m, nil
}

// RevokeToken makes a token void.
func (e enrollService) RevokeToken(
	ctx context.Context, req *witnessv1.RevokeTokenRequest,
) (*witnessv1.RevokeTokenResponse, error) {
	if bad := checkLength("id", req.GetId(), maxName); bad != nil {
		return nil, e.refused(bad, "")
	}
	if !e.ledger.Audits() {
		return nil, e.refused(&pair.Refusal{Reason: ledger.ReasonTokenUnknown, Detail: "there are no tokens"}, "")
	}
	if err := e.change(ctx, nil, ledger.EncodeRevokeToken(req.GetId())); err != nil {
		return nil, e.failure(err, "")
	}
	return &witnessv1.RevokeTokenResponse{}, nil
}

// Enroll signs a host's first certificate. The token is used up before anything is signed: a leader that is lost in
// between costs a token, and never gives two certificates for one.
func (e enrollService) Enroll(ctx context.Context, req *witnessv1.EnrollRequest) (*witnessv1.EnrollResponse, error) {
	a, err := e.mine()
	if err != nil {
		return nil, err
	}
	token, err := identity.ParseToken(req.GetToken())
	if err != nil || len(req.GetRequest()) > maxRequest {
		return nil, e.refused(badRequest("", "the token or the request is not whole"), "")
	}
	use := ledger.Token{ID: token.ID, Hash: token.Hash(), Host: pair.HostID(req.GetHost())}
	// Whoever guesses costs nothing but this look, and keeps no host that has a token from enrolling.
	if refusal := e.ledger.CheckToken(use, e.wall()); refusal != nil {
		return nil, e.refused(refusal, "")
	}
	if !e.enrolments.take("", e.uptime()) {
		return nil, e.tooFast("too many hosts enroll at this moment", "try again in a few seconds")
	}
	// A request that cannot be signed must not cost the token.
	who := identity.Identity{Kind: identity.Host, Name: req.GetHost()}
	certificate, err := a.Issue([]byte(req.GetRequest()), who)
	if err != nil {
		return nil, e.refused(badRequest("", "%v", err), "")
	}
	answer := &witnessv1.EnrollResponse{
		Certificate: string(certificate), Authority: string(a.Trusted()), Serial: serialOf(certificate),
	}
	if err := e.change(ctx, answer, ledger.EncodeUseToken(use, e.wall())); err != nil {
		return nil, e.failure(err, "")
	}
	return answer, nil
}

func (e enrollService) tooFast(detail, do string) error {
	return e.refused(&pair.Refusal{Reason: reasonTooFast, Detail: detail, Do: do}, "")
}

// Renew signs the next certificate of the host that asks, and of no other.
func (e enrollService) Renew(ctx context.Context, req *witnessv1.RenewRequest) (*witnessv1.RenewResponse, error) {
	a, err := e.mine()
	if err != nil {
		return nil, err
	}
	who := identity.Identity{Kind: identity.Host, Name: callerOf(ctx).who.Name}
	if !e.renewals.take(who.Name, e.uptime()) {
		return nil, e.tooFast(who.String()+" renews its certificate again and again", "try again in a few minutes")
	}
	certificate, err := a.Issue([]byte(req.GetRequest()), who)
	if err != nil {
		return nil, e.refused(badRequest("", "%v", err), "")
	}
	answer := &witnessv1.RenewResponse{Certificate: string(certificate), Serial: serialOf(certificate)}
	// No certificate leaves the witness whose serial number is not in the history: it is revoked by that.
	if err := e.change(ctx, answer, nil); err != nil {
		return nil, e.failure(err, "")
	}
	return answer, nil
}

// admitKey refuses, on the node that the host has called, a renewal for another key than the one that the host has
// proved to have: a thief could get a certificate of his own with it, and would stay when the host's is revoked.
func (s *Server) admitKey(ctx context.Context, req *witnessv1.RenewRequest) error {
	c := callerOf(ctx)
	if len(req.GetRequest()) > maxRequest {
		return s.refused(badRequest("", "a request of %d bytes", len(req.GetRequest())), "")
	}
	if c.shown == nil {
		return nil // a node tells of the host, and has looked
	}
	block, _ := pem.Decode([]byte(req.GetRequest()))
	if block == nil {
		return s.refused(badRequest("", "the request for a certificate is no PEM block"), "")
	}
	asked, err := x509.ParseCertificateRequest(block.Bytes) // who signs it looks whether the asker has the key
	if err != nil || !bytes.Equal(asked.RawSubjectPublicKeyInfo, c.shown.RawSubjectPublicKeyInfo) {
		bad := badRequest("enroll again for a new key", "the request is for another key than %v has", c.who)
		s.logRefusal(ctx, c, witnessv1.EnrollService_Renew_FullMethodName, bad.Error())
		return s.refused(bad, "")
	}
	return nil
}

// serialOf is a certificate's serial number as people and witnessctl certs revoke write it.
func serialOf(certificate []byte) string {
	chain, err := identity.Certificates(certificate)
	if err != nil {
		return ""
	}
	return chain[0].SerialNumber.Text(16)
}
