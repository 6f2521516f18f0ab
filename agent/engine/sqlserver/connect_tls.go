package sqlserver

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/microsoft/go-mssqldb/msdsn"

	"github.com/witnessd/witnessd/internal/configfile"
)

// target is which instance a connection is for, as the prefix of the configuration's keys for it.
type target string

const (
	targetOwn                  target = ""
	targetPartner              target = "partner."
	targetConfigurationReplica target = "configuration_replica_tls."
)

// route is where a connection leads. It follows from the socket's addresses, because a name can resolve to anything.
type route int

const (
	routeRemote  route = iota // another host, or not known
	routeOwnHost              // one of this host's network addresses
	routeLoopback
)

func routeOf(socket net.Conn) route {
	remote, ok := socket.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return routeRemote
	}
	if remote.IP.IsLoopback() {
		return routeLoopback
	}
	// The kernel uses the destination as the source only when the destination is an address of its own.
	if local, ok := socket.LocalAddr().(*net.TCPAddr); ok && local.IP.Equal(remote.IP) {
		return routeOwnHost
	}
	return routeRemote
}

// tlsPolicy is how one connection is protected.
type tlsPolicy struct {
	serverIdentity
	encryption msdsn.Encryption
	target     target
	configured bool        // the configuration specifies which certificate to expect
	acceptAny  bool        // the certificate is not checked
	relayed    fingerprint // accepted besides those that verify
}

// tlsPolicyFor decides how a connection is protected. relayed is the fingerprint that the partner's agent has reported.
//
// Only the agent's own instance on the loopback may get less than full encryption. That includes "false", with which
// the driver sends the password in the clear to a server that claims not to support encryption.
func (c Config) tlsPolicyFor(t target, r route, relayed fingerprint) tlsPolicy {
	p := tlsPolicy{target: t, encryption: msdsn.EncryptionRequired}
	switch t {
	case targetOwn:
		p.serverIdentity = c.localIdentity()
	case targetConfigurationReplica:
		p.serverIdentity = serverIdentity(c.ConfigurationReplicaTLS)
	case targetPartner:
		p.serverIdentity = serverIdentity(c.Partner)
		p.configured = p.isExplicit()
		if !p.configured {
			p.relayed = relayed
		}
	}
	p.Certificate = cmp.Or(p.Certificate, c.Certificate)
	mayWeaken := t == targetOwn && r == routeLoopback
	switch {
	case c.Encrypt == encryptStrict:
		p.encryption = msdsn.EncryptionStrict
	case c.Encrypt == encryptFalse && mayWeaken:
		p.encryption = msdsn.EncryptionOff
	case c.Encrypt == encryptDisable && mayWeaken:
		p.encryption = msdsn.EncryptionDisabled
	}
	// A stock server makes a new self-signed certificate at every start, which nothing can verify. On a connection that
	// never leaves the host there is no network to intercept it on.
	p.acceptAny = p.TrustServerCertificate || (r != routeRemote && !p.isExplicit() && c.Encrypt != encryptStrict)
	return p
}

// verifier checks the certificate of one connection and keeps the outcome, since the driver passes on only its text.
type verifier struct {
	policy tlsPolicy
	host   string
	relay  *certificateRelay // only for the partner's address
	roots  *x509.CertPool    // nil for the system's

	seen     fingerprint
	rejected error
}

// newVerifier rereads the CA file, which may be replaced while the agent runs.
func newVerifier(p tlsPolicy, host string) (*verifier, error) {
	v := &verifier{policy: p, host: host}
	if p.Certificate == "" || p.acceptAny || len(p.Fingerprints) > 0 || p.encryption == msdsn.EncryptionDisabled {
		return v, nil
	}
	pem, err := configfile.Read(p.Certificate)
	if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	v.roots = x509.NewCertPool()
	if !v.roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate in PEM form", p.Certificate)
	}
	return v, nil
}

func (v *verifier) tlsConfig() *tls.Config {
	return &tls.Config{
		ServerName: cmp.Or(v.policy.ServerName, v.host), MinVersion: tls.VersionTLS12,
		// SQL Server expects a TDS packet in one TLS record.
		DynamicRecordSizingDisabled: true,
		InsecureSkipVerify:          true, //nolint:gosec // VerifyConnection does it, and also knows pinned certificates
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return errors.New("the server sent no certificate")
			}
			v.seen = fingerprintOf(state.PeerCertificates[0].Raw)
			v.rejected = v.relay.annotateError(v.seen, v.policy.configured, v.verifyChain(state.PeerCertificates))
			return v.rejected
		},
	}
}

func (v *verifier) verifyChain(chain []*x509.Certificate) error {
	p := v.policy
	got := v.seen
	pinned := slices.ContainsFunc(p.Fingerprints, func(text string) bool {
		want, _ := parseFingerprint(text)
		return want == got
	})
	if p.acceptAny || pinned || got == p.relayed {
		return nil
	}
	why := fmt.Errorf("it is not in %sfingerprints", p.target)
	if len(p.Fingerprints) == 0 {
		options := x509.VerifyOptions{
			DNSName: cmp.Or(p.ServerName, v.host), Roots: v.roots, Intermediates: x509.NewCertPool(),
		}
		for _, issuer := range chain[1:] {
			options.Intermediates.AddCert(issuer)
		}
		if _, why = chain[0].Verify(options); why == nil {
			return nil
		}
		if chain[0].Subject.CommonName == "SSL_Self_Signed_Fallback" {
			why = errors.New("SQL Server regenerates it at every start") // The error of x509 would be about its names.
		}
	}
	return fmt.Errorf("the server's certificate (%s, SHA-256 %s) is not trusted: %w", chain[0].Subject, got, why)
}

// certificateAdvice returns the remedy for a rejected certificate.
func (p tlsPolicy) certificateAdvice() string {
	switch {
	case len(p.Fingerprints) > 0:
		return fmt.Sprintf("if it is the right one, add it to %sfingerprints", p.target)
	case p.target == targetPartner && !p.configured:
		return "check that the partner's agent is up to date and can log in, or set partner.certificate, " +
			"partner.server_name, partner.fingerprints or partner.trust_server_certificate"
	default:
		return fmt.Sprintf("install a valid certificate and set %[1]scertificate and %[1]sserver_name, pin it in "+
			"%[1]sfingerprints, or set %[1]strust_server_certificate to encrypt without verifying", p.target)
	}
}
