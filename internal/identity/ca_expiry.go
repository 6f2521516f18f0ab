package identity

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// caWarningDelay is the maximum warning period before a CA certificate expires. It is longer than for a leaf,
// because the replacement has to reach every node, host and user.
const caWarningDelay = 90 * 24 * time.Hour

// CAExpiry describes the expiry of a root or intermediate CA certificate.
type CAExpiry struct {
	Subject string
	Root    bool
	File    string // contains the certificate
	Expires time.Time
	RenewBy time.Time // when warnings begin
}

// Warning returns a text with the certificate's name and expiry date, or "" before RenewBy.
func (c CAExpiry) Warning(at time.Time) string {
	if at.Before(c.RenewBy) {
		return ""
	}
	kind := "intermediate"
	verb := "expires"
	if c.Root {
		kind = "root"
	}
	if at.After(c.Expires) {
		verb = "expired"
	}
	return fmt.Sprintf("the %s CA certificate %q in %s %s on %s", kind, c.Subject, c.File, verb,
		c.Expires.UTC().Format(minute))
}

// Remedy returns instructions for replacing the certificate.
func (c CAExpiry) Remedy() string {
	if c.Root {
		return "renew the CA certificate and copy it to every node, host and user, or change to a new CA " +
			"(docs/guides/certificates.md); a new certificate from the same CA does not help"
	}
	return "put the renewed intermediate certificate into that file, or get a certificate from its successor " +
		"(docs/guides/certificates.md)"
}

// CAExpiry returns the CA certificate that expires first among those that new connections depend on: the chain of this
// identity's own certificate, and the trusted certificates that its peers' chains end in. False: none is known.
func (k *Keeper) CAExpiry() (CAExpiry, bool) { return k.current.Load().chains.earliestExpiry() }

// CAWarning returns the current warning and remedy for [Keeper.CAExpiry], or "" if there is none.
func (k *Keeper) CAWarning() string {
	if ca, known := k.CAExpiry(); known && Due(ca.RenewBy) {
		return ca.Warning(clock.Now()) + ": " + ca.Remedy()
	}
	return ""
}

// chains tracks the CA certificates in use for one version of an identity's files.
type chains struct {
	files   Files
	trusted []*x509.Certificate
	own     *CAExpiry // the first to expire in the local chain; nil: none is known

	mu       sync.Mutex
	issuers  map[string]bool // of the peers seen
	earliest *CAExpiry
}

func newChains(f Files, leaf *x509.Certificate, intermediates, trusted []*x509.Certificate) *chains {
	c := &chains{files: f, trusted: trusted, issuers: map[string]bool{}}
	path := longestLivedPath(leaf, intermediates, trusted)
	if path == nil { // this process's own CA need not be one that it trusts
		path = intermediates
	}
	for _, ca := range path {
		c.addLocked(ca)
	}
	c.own = c.earliest
	return c
}

func (c *chains) earliestExpiry() (CAExpiry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.earliest == nil {
		return CAExpiry{}, false
	}
	return *c.earliest, true
}

// addPeer records the trusted certificate that a verified peer depends on. The peer itself warns about the rest
// of its chain.
func (c *chains) addPeer(chain []*x509.Certificate) {
	issuer := string(chain[0].RawIssuer) + string(chain[0].AuthorityKeyId)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.issuers[issuer] {
		return
	}
	c.issuers[issuer] = true
	if path := longestLivedPath(chain[0], chain[1:], c.trusted); len(path) > 0 {
		c.addLocked(path[len(path)-1])
	}
}

// addLocked prefers the later of two certificates that expire together: paths end with the root, which must be renewed
// first.
func (c *chains) addLocked(ca *x509.Certificate) {
	if c.earliest != nil && ca.NotAfter.After(c.earliest.Expires) {
		return
	}
	file := c.files.Cert
	if slices.ContainsFunc(c.trusted, ca.Equal) {
		file = c.files.CA
	}
	c.earliest = &CAExpiry{
		Subject: cmp.Or(ca.Subject.CommonName, ca.Subject.String()), Root: slices.Equal(ca.RawSubject, ca.RawIssuer),
		File: file, Expires: ca.NotAfter, RenewBy: renewBy(ca, caWarningDelay),
	}
}

// longestLivedPath returns the CA certificates from a leaf's issuer up to a trusted one, or nil. Of several paths, as
// with a renewed CA certificate beside the old one, it takes the one that stays valid longest. Expired certificates
// count too, so that they can be named.
func longestLivedPath(leaf *x509.Certificate, intermediates, trusted []*x509.Certificate) (best []*x509.Certificate) {
	originals := map[*x509.Certificate]*x509.Certificate{}
	undated := func(c *x509.Certificate) *x509.Certificate {
		clone := *c
		clone.NotBefore = leaf.NotAfter
		clone.NotAfter = leaf.NotAfter
		originals[&clone] = c
		return &clone
	}
	pool := func(certificates []*x509.Certificate) *x509.CertPool {
		p := x509.NewCertPool()
		for _, c := range certificates {
			p.AddCert(undated(c))
		}
		return p
	}
	paths, _ := undated(leaf).Verify(x509.VerifyOptions{ // without a path there is nothing to return
		Roots: pool(trusted), Intermediates: pool(intermediates), CurrentTime: leaf.NotAfter,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	end := func(path []*x509.Certificate) time.Time {
		return slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	}
	for _, clones := range paths {
		var path []*x509.Certificate
		for _, c := range clones[1:] {
			path = append(path, originals[c])
		}
		if len(path) > 0 && (best == nil || end(path).After(end(best))) {
			best = path
		}
	}
	return best
}
