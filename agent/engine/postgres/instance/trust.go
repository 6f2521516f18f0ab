//go:build linux

package instance

import (
	"crypto/x509"
	"regexp"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/servercert"
)

// OwnTLS is the state of the attempts to turn TLS on in this instance's server.
type OwnTLS struct {
	sync.Mutex        // held during an attempt
	FailedFor  string // the run and the configuration of the last attempt that had no effect
	FailedAt   time.Time
	Logged     string // the last obstacle
}

// pins has the partners by address.
type pins struct {
	mu       sync.Mutex // guards the fields below and those of each partner; never held while waiting
	store    *servercert.Store
	partners map[string]*partner
	ignored  bool
}

type partner struct {
	trust
	peer engine.Peer // as VerifyPartner last got it
	// obstacle says why connections are not pinned, and remedy what to do about it.
	obstacle, remedy string
	// offered is the last answer of the partner's agent, and testedAt when the logins were tried with it.
	offered  string
	testedAt time.Time
}

// basis is what was learned about a partner besides its certificates. The values are stored.
type basis string

const (
	// basisUnpinned means that the partner's agent has answered, but connections cannot be pinned.
	basisUnpinned basis = "unpinned"
	// basisBinding means that the partner's logins use SCRAM with channel binding.
	basisBinding basis = "channel-binding"
)

// trust is what this host knows about a partner's TLS. The zero value is a partner whose agent has never answered.
//
// The agent's own connections compare the server's certificate with the pin. libpq cannot do that in general, because
// OpenSSL insists on a valid chain to a trusted issuer; see libpqParams.
type trust struct {
	chain []*x509.Certificate // the pin, with the server's own certificate first
	file  string              // has the pin; "" if it could not be written
	basis basis
}

func (t trust) isKnown() bool { return t.isPinned() || t.basis == basisUnpinned }

func (t trust) isPinned() bool { return len(t.chain) > 0 }

// isVerified reports whether libpq can tell the partner from an impostor.
func (t trust) isVerified(host string, now time.Time) bool {
	return t.isPinned() && (t.basis == basisBinding || t.verifyMode(host, now) != "")
}

// verifyMode returns the sslmode with which libpq accepts the partner's certificate and no other host's, or "".
func (t trust) verifyMode(host string, now time.Time) string {
	if !t.isPinned() || t.file == "" {
		return ""
	}
	own := t.chain[0]
	last := t.chain[len(t.chain)-1]
	const forServers = x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment | x509.KeyUsageKeyAgreement
	if own.KeyUsage != 0 && own.KeyUsage&forServers == 0 { // OpenSSL checks this, and Go does not.
		return ""
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	options.Roots.AddCert(last)
	for _, c := range t.chain {
		options.Intermediates.AddCert(c)
	}
	var mode string
	switch {
	case len(t.chain) == 1 && isSelfSigned(own):
		mode = "verify-ca"
	case len(t.chain) > 1 && !own.Equal(last):
		// The issuer may have signed for other hosts too.
		mode = "verify-full"
		options.DNSName = host
	default:
		return ""
	}
	if _, err := own.Verify(options); err != nil {
		return ""
	}
	return mode
}

func isSelfSigned(c *x509.Certificate) bool {
	return string(c.RawSubject) == string(c.RawIssuer) &&
		c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// noFile keeps libpq from using the files in ~/.postgresql, which are meant for other servers.
const noFile = "/dev/null/none"

// libpqParams returns the parameters with which libpq never connects to a pinned partner in clear text.
//
// If the certificate cannot be verified, because it has expired or its issuer or name does not fit, channel binding
// stands in: the server then proves, for this very TLS connection, that it has the role's password hash.
func (t trust) libpqParams(host string, now time.Time) map[string]string {
	if !t.isPinned() {
		return nil
	}
	if mode := t.verifyMode(host, now); mode != "" {
		return map[string]string{"sslmode": mode, "sslrootcert": t.file, "sslcrl": noFile}
	}
	params := map[string]string{"sslmode": "require", "sslrootcert": noFile}
	if t.basis == basisBinding {
		params["channel_binding"] = "require"
	}
	return params
}

// conninfoParam matches one parameter in the result of sqlconn.DSN, and captures it unless it concerns TLS.
var conninfoParam = regexp.MustCompile(`(?:ssl\w+|channel_binding)='(?:[^'\\]|\\.)*' ?|(\w+='(?:[^'\\]|\\.)*' ?)`)

// SameUpstream reports whether two results of ReceiverConninfo differ in no more than their TLS parameters.
func SameUpstream(a, b string) bool {
	return conninfoParam.ReplaceAllString(a, "$1") == conninfoParam.ReplaceAllString(b, "$1")
}
