package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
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
)

// requireCA returns the CA if this node may sign certificates and judge tokens now.
func (s *Service) requireCA(ctx context.Context) (Authority, error) {
	if s.ca == nil || s.Identity == nil {
		return nil, s.Refuse(&pair.Refusal{Reason: apierr.ReasonNoCA,
			Detail: "node " + s.NodeID + " is the leader and has no CA key",
			Do:     "set \"authority\" in every node's configuration, or issue certificates with witnessctl certs host"}, "")
	}
	if bad := s.checkClock(ctx); bad != nil {
		return nil, s.Refuse(bad, "")
	}
	return s.ca, nil
}

// CreateToken creates an enrollment token for a host.
func (s *Service) CreateToken(
	ctx context.Context, req *witnessv1.CreateTokenRequest,
) (*witnessv1.CreateTokenResponse, error) {
	a, err := s.requireCA(ctx)
	if err != nil {
		return nil, err
	}
	if bad := limits.CheckName("host name", req.GetHost()); bad != nil {
		return nil, s.Refuse(bad, "")
	}
	valid := cmp.Or(req.GetValid().AsDuration(), defaultTokenLifetime)
	if valid < time.Second || valid > maxTokenLifetime {
		return nil, s.Refuse(apierr.BadRequest("use a value between 1s and 24h", "token lifetime %v is out of range",
			valid), "")
	}
	token := identity.Token{ID: newTokenID(), Secret: randomText(32), Authority: a.Fingerprint()}
	kept := ledger.Token{
		ID: token.ID, Hash: token.Hash(), Host: pair.HostID(req.GetHost()), Expires: s.Wall() + valid.Milliseconds(),
	}
	answer := &witnessv1.CreateTokenResponse{Token: token.String(), Kept: convert.FromToken(kept)}
	if err := s.audit.Commit(ctx, answer, ledger.EncodeCreateToken(kept, s.Wall())); err != nil {
		return nil, s.ToStatus(err, "")
	}
	return answer, nil
}

// newTokenID returns only letters and digits, because a command line would take a leading dash for a flag.
func newTokenID() string { return rand.Text()[:8] }

// randomText returns n random bytes, encoded without dots.
func randomText(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return base64.RawURLEncoding.EncodeToString(b)
}

// ListTokens returns the outstanding tokens.
func (s *Service) ListTokens(
	ctx context.Context, _ *witnessv1.ListTokensRequest,
) (*witnessv1.ListTokensResponse, error) {
	if err := s.Group.Read(ctx); err != nil {
		return nil, s.ToStatus(err, "")
	}
	m := &witnessv1.ListTokensResponse{}
	clockInDoubt := s.checkClock(ctx) != nil // a token that may still work must be listed, so that it can be revoked
	for _, t := range s.Ledger.Tokens() {
		if clockInDoubt || t.Expires >= s.Wall() {
			m.Tokens = append(m.Tokens, convert.FromToken(t))
		}
	}
	return m, nil
}

// RevokeToken invalidates a token.
func (s *Service) RevokeToken(
	ctx context.Context, req *witnessv1.RevokeTokenRequest,
) (*witnessv1.RevokeTokenResponse, error) {
	if bad := limits.CheckLength("id", req.GetId(), limits.NameBytes); bad != nil {
		return nil, s.Refuse(bad, "")
	}
	if err := s.audit.Commit(ctx, nil, ledger.EncodeRevokeToken(req.GetId())); err != nil {
		return nil, s.ToStatus(err, "")
	}
	return &witnessv1.RevokeTokenResponse{}, nil
}

// Enroll issues a host's first certificate. The token is consumed before the certificate is returned, so losing
// the leader in between wastes a token but never yields two certificates.
func (s *Service) Enroll(ctx context.Context, req *witnessv1.EnrollRequest) (*witnessv1.EnrollResponse, error) {
	a, err := s.requireCA(ctx)
	if err != nil {
		return nil, err
	}
	token, err := identity.ParseToken(req.GetToken())
	if err != nil || len(req.GetRequest()) > limits.CertRequestBytes {
		return nil, s.Refuse(apierr.BadRequest("", "the token or the certificate request is malformed"), "")
	}
	use := ledger.Token{ID: token.ID, Hash: token.Hash(), Host: pair.HostID(req.GetHost())}
	// Check the token before the rate limit, so that guessing cannot block hosts with valid tokens.
	if refusal := s.Ledger.CheckToken(use, s.Wall()); refusal != nil {
		return nil, s.Refuse(refusal, "")
	}
	if !s.enrollments.Allow("", s.Uptime()) {
		return nil, s.rateLimitError("too many hosts are enrolling at once", "try again in a few seconds")
	}
	// Sign first: an invalid request must not consume the token.
	who := identity.Identity{Kind: identity.Host, Name: req.GetHost()}
	certificate, err := a.Issue([]byte(req.GetRequest()), who)
	if err != nil {
		return nil, s.Refuse(apierr.BadRequest("", "%v", err), "")
	}
	answer := &witnessv1.EnrollResponse{
		Certificate: string(certificate), Authority: string(a.Trusted()), Serial: serialOf(certificate),
	}
	if err := s.audit.Commit(ctx, answer, ledger.EncodeUseToken(use, s.Wall())); err != nil {
		return nil, s.ToStatus(err, "")
	}
	return answer, nil
}

func (s *Service) rateLimitError(detail, do string) error {
	return s.Refuse(&pair.Refusal{Reason: apierr.ReasonTooManyEnrollments, Detail: detail, Do: do}, "")
}

// Renew issues a new certificate for the calling host only.
func (s *Service) Renew(ctx context.Context, req *witnessv1.RenewRequest) (*witnessv1.RenewResponse, error) {
	a, err := s.requireCA(ctx)
	if err != nil {
		return nil, err
	}
	who := identity.Identity{Kind: identity.Host, Name: backend.CallerOf(ctx).Identity.Name}
	if !s.renewals.Allow(who.Name, s.Uptime()) {
		return nil, s.rateLimitError(who.String()+" renews its certificate too often", "try again in a few minutes")
	}
	certificate, err := a.Issue([]byte(req.GetRequest()), who)
	if err != nil {
		return nil, s.Refuse(apierr.BadRequest("", "%v", err), "")
	}
	answer := &witnessv1.RenewResponse{Certificate: string(certificate), Serial: serialOf(certificate)}
	// Record the serial number before returning the certificate: revocation needs it.
	if err := s.audit.Commit(ctx, answer, nil); err != nil {
		return nil, s.ToStatus(err, "")
	}
	return answer, nil
}

// serialOf returns a certificate's serial number in the format of witnessctl certs revoke.
func serialOf(certificate []byte) string {
	chain, err := identity.Certificates(certificate)
	if err != nil {
		return ""
	}
	return chain[0].SerialNumber.Text(16)
}

// enrollmentRate limits signing, which is expensive. Only callers with a valid token count.
func enrollmentRate() limits.Rate { return limits.Rate{Burst: 20, PerSecond: 2} }

// renewalRate limits renewals per host. An agent renews every few weeks and retries after minutes.
func renewalRate() limits.Rate { return limits.Rate{Burst: 5, PerSecond: 1.0 / 60} }
