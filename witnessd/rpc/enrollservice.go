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

// Authority is the CA that signs host certificates.
type Authority interface {
	// Issue signs a PEM-encoded PKCS #10 request for an identity, filling in the witness's name. The error is
	// returned to the caller.
	Issue(request []byte, who identity.Identity) (certificate []byte, err error)
	// Fingerprint returns the SHA-256 of the CA certificate. Trusted returns, as PEM, all CA certificates that
	// this node trusts; there are several during a CA rotation.
	Fingerprint() [32]byte
	Trusted() []byte
}

const (
	// Lifetimes of enrollment tokens.
	defaultTokenLifetime = time.Hour
	maxTokenLifetime     = 24 * time.Hour
	maxRequest           = 16 << 10
)

// Reasons for refusing an enrollment.
const (
	reasonNoAuthority pair.Reason = "NO_AUTHORITY"
	reasonTooFast     pair.Reason = "TOO_MANY_ENROLMENTS"
)

// enrollService gives hosts their certificates. It runs on the leader.
type enrollService struct {
	witnessv1.UnimplementedEnrollServiceServer
	*Server
}

func (e enrollService) requireCA() (Authority, error) {
	switch {
	case e.authority == nil || e.identity == nil:
		return nil, e.refused(&pair.Refusal{Reason: reasonNoAuthority,
			Detail: "node " + e.node + " is the leader and has no CA key",
			Do:     "set \"authority\" in every node's configuration, or issue certificates with witnessctl certs host"}, "")
	case !e.ledger.Audits():
		return nil, e.refused(NodeBehind("not every node is up and runs a release that supports tokens",
			"start or upgrade all nodes; see witnessctl status"), "")
	}
	return e.authority, nil
}

// CreateToken creates an enrollment token for a host.
func (e enrollService) CreateToken(
	ctx context.Context, req *witnessv1.CreateTokenRequest,
) (*witnessv1.CreateTokenResponse, error) {
	a, err := e.requireCA()
	if err != nil {
		return nil, err
	}
	if bad := checkName("host name", req.GetHost()); bad != nil {
		return nil, e.refused(bad, "")
	}
	valid := cmp.Or(req.GetValid().AsDuration(), defaultTokenLifetime)
	if valid < time.Second || valid > maxTokenLifetime {
		return nil, e.refused(badRequest("use a value between 1s and 24h", "token lifetime %v is out of range", valid), "")
	}
	token := identity.Token{ID: randomText(6), Secret: randomText(32), Authority: a.Fingerprint()}
	kept := ledger.Token{
		ID: token.ID, Hash: token.Hash(), Host: pair.HostID(req.GetHost()), Expires: e.wall() + valid.Milliseconds(),
	}
	answer := &witnessv1.CreateTokenResponse{Token: token.String(), Kept: fromToken(kept)}
	if err := e.commitAudited(ctx, answer, ledger.EncodeCreateToken(kept, e.wall())); err != nil {
		return nil, e.failure(err, "")
	}
	return answer, nil
}

// randomText returns n random bytes, encoded without dots.
func randomText(n int) string {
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

// RevokeToken invalidates a token.
func (e enrollService) RevokeToken(
	ctx context.Context, req *witnessv1.RevokeTokenRequest,
) (*witnessv1.RevokeTokenResponse, error) {
	if bad := checkLength("id", req.GetId(), maxName); bad != nil {
		return nil, e.refused(bad, "")
	}
	if !e.ledger.Audits() {
		return nil, e.refused(&pair.Refusal{Reason: ledger.ReasonTokenUnknown, Detail: "there are no tokens"}, "")
	}
	if err := e.commitAudited(ctx, nil, ledger.EncodeRevokeToken(req.GetId())); err != nil {
		return nil, e.failure(err, "")
	}
	return &witnessv1.RevokeTokenResponse{}, nil
}

// Enroll issues a host's first certificate. The token is consumed before the certificate is returned, so losing
// the leader in between wastes a token but never yields two certificates.
func (e enrollService) Enroll(ctx context.Context, req *witnessv1.EnrollRequest) (*witnessv1.EnrollResponse, error) {
	a, err := e.requireCA()
	if err != nil {
		return nil, err
	}
	token, err := identity.ParseToken(req.GetToken())
	if err != nil || len(req.GetRequest()) > maxRequest {
		return nil, e.refused(badRequest("", "the token or the certificate request is malformed"), "")
	}
	use := ledger.Token{ID: token.ID, Hash: token.Hash(), Host: pair.HostID(req.GetHost())}
	// Check the token before the rate limit, so that guessing cannot block hosts with valid tokens.
	if refusal := e.ledger.CheckToken(use, e.wall()); refusal != nil {
		return nil, e.refused(refusal, "")
	}
	if !e.enrollments.take("", e.uptime()) {
		return nil, e.rateLimitError("too many hosts are enrolling at once", "try again in a few seconds")
	}
	// Sign first: an invalid request must not consume the token.
	who := identity.Identity{Kind: identity.Host, Name: req.GetHost()}
	certificate, err := a.Issue([]byte(req.GetRequest()), who)
	if err != nil {
		return nil, e.refused(badRequest("", "%v", err), "")
	}
	answer := &witnessv1.EnrollResponse{
		Certificate: string(certificate), Authority: string(a.Trusted()), Serial: serialOf(certificate),
	}
	if err := e.commitAudited(ctx, answer, ledger.EncodeUseToken(use, e.wall())); err != nil {
		return nil, e.failure(err, "")
	}
	return answer, nil
}

func (e enrollService) rateLimitError(detail, do string) error {
	return e.refused(&pair.Refusal{Reason: reasonTooFast, Detail: detail, Do: do}, "")
}

// Renew issues a new certificate for the calling host only.
func (e enrollService) Renew(ctx context.Context, req *witnessv1.RenewRequest) (*witnessv1.RenewResponse, error) {
	a, err := e.requireCA()
	if err != nil {
		return nil, err
	}
	who := identity.Identity{Kind: identity.Host, Name: callerOf(ctx).who.Name}
	if !e.renewals.take(who.Name, e.uptime()) {
		return nil, e.rateLimitError(who.String()+" renews its certificate too often", "try again in a few minutes")
	}
	certificate, err := a.Issue([]byte(req.GetRequest()), who)
	if err != nil {
		return nil, e.refused(badRequest("", "%v", err), "")
	}
	answer := &witnessv1.RenewResponse{Certificate: string(certificate), Serial: serialOf(certificate)}
	// Record the serial number before returning the certificate: revocation needs it.
	if err := e.commitAudited(ctx, answer, nil); err != nil {
		return nil, e.failure(err, "")
	}
	return answer, nil
}

// checkRenewalKey refuses a renewal for any key but the one that authenticated the connection. Otherwise a thief could
// obtain a certificate for a new key and survive the revocation of the stolen one. It runs on the node that the
// host called.
func (s *Server) checkRenewalKey(ctx context.Context, req *witnessv1.RenewRequest) error {
	c := callerOf(ctx)
	if len(req.GetRequest()) > maxRequest {
		return s.refused(badRequest("", "the certificate request is too large (%d bytes)", len(req.GetRequest())), "")
	}
	if c.shown == nil {
		return nil // the forwarding node has checked
	}
	block, _ := pem.Decode([]byte(req.GetRequest()))
	if block == nil {
		return s.refused(badRequest("", "the certificate request is not PEM-encoded"), "")
	}
	asked, err := x509.ParseCertificateRequest(block.Bytes) // the signer verifies possession of the key
	if err != nil || !bytes.Equal(asked.RawSubjectPublicKeyInfo, c.shown.RawSubjectPublicKeyInfo) {
		bad := badRequest("enroll again for a new key", "the certificate request is not for the current key of %v", c.who)
		s.logRefusal(ctx, c, witnessv1.EnrollService_Renew_FullMethodName, bad.Error())
		return s.refused(bad, "")
	}
	return nil
}

// serialOf returns a certificate's serial number in the format of witnessctl certs revoke.
func serialOf(certificate []byte) string {
	chain, err := identity.Certificates(certificate)
	if err != nil {
		return ""
	}
	return chain[0].SerialNumber.Text(16)
}
