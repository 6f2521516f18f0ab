package identity

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A peer sees a certificate only in a new connection, which may be months after its installation. So nodes and agents
// verify their own files as their peers would.

// defects are the reasons for which peers would refuse a certificate. Each is nil if its check passes.
type defects struct {
	key, clientUsage, serverUsage, chain, revoked, dates error
}

func (d defects) list() []error {
	return []error{d.key, d.clientUsage, d.serverUsage, d.chain, d.revoked, d.dates}
}

// addedSince returns the defects that former does not have. What the files in use lack too has evidently not kept them
// from working, or cannot get worse.
func (d defects) addedSince(former defects) error {
	var added []error
	for i, err := range d.list() {
		if former.list()[i] == nil {
			added = append(added, err)
		}
	}
	return errors.Join(added...)
}

// ownChain returns the local certificate and the intermediates that are sent with it.
func (m *material) ownChain() []*x509.Certificate {
	chain := []*x509.Certificate{m.pair.Leaf}
	for _, c := range m.signers {
		if slices.ContainsFunc(m.pair.Certificate, func(raw []byte) bool { return bytes.Equal(raw, c.Raw) }) {
			chain = append(chain, c)
		}
	}
	return chain
}

// findDefects verifies a chain for the local identity and key, as a peer with the same CAs and CRLs would.
func (m *material) findDefects(chain []*x509.Certificate) (d defects) {
	d.dates = outOfDate(chain[0])
	if m.self.Kind == User { // a client fails at once, and need not trust the CA of users
		return d
	}
	request := tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{
		tls.ECDSAWithP256AndSHA256, tls.ECDSAWithP384AndSHA384, tls.ECDSAWithP521AndSHA512, tls.Ed25519,
		tls.PSSWithSHA256, tls.PSSWithSHA384, tls.PSSWithSHA512,
	}}
	if request.SupportsCertificate(&m.pair) != nil {
		d.key = errors.New("has a key that TLS 1.3 cannot use")
	}
	err := m.verifyChain(chain, x509.ExtKeyUsageAny, false)
	switch {
	case errors.Is(err, errRevoked):
		d.revoked = errors.New("was revoked")
	case err != nil:
		d.chain = errors.New("does not chain to a CA in the CA file: append its intermediate certificates, or first " +
			"add its CA to the CA file of every node and host")
	case d.dates == nil && m.verifyChain(chain, x509.ExtKeyUsageAny, true) != nil:
		d.dates = errors.New("depends on a CA certificate that has expired or is not yet valid")
	}
	hasChain := err == nil
	checkUsage := func(use x509.ExtKeyUsage, name string) error {
		listed := chain[0].ExtKeyUsage
		allowed := len(listed)+len(chain[0].UnknownExtKeyUsage) == 0 || slices.Contains(listed, use) ||
			slices.Contains(listed, x509.ExtKeyUsageAny)
		if allowed && (!hasChain || m.verifyChain(chain, use, false) == nil) { // a CA can restrict usages too
			return nil
		}
		return fmt.Errorf("does not permit the extended key usage %s: issue it with clientAuth and serverAuth", name)
	}
	d.clientUsage = checkUsage(x509.ExtKeyUsageClientAuth, "clientAuth")
	if !m.clientOnly {
		d.serverUsage = checkUsage(x509.ExtKeyUsageServerAuth, "serverAuth")
	}
	return d
}

// checkInUse returns why peers refuse the files in use. It leaves out dates, which have their own warnings.
func (f Files) checkInUse(m *material) error {
	d := m.findDefects(m.ownChain())
	d.dates = nil
	if m.clientOnly { // the nodes may trust a CA that this program has no use for
		d.chain = nil
	}
	if err := errors.Join(d.list()...); err != nil {
		return fmt.Errorf("peers will refuse the certificate in use: %s %w", f.Cert, err)
	}
	return nil
}

// readReplacement loads the files that replace old, and refuses them if they would make new connections fail.
func (k *Keeper) readReplacement(old *material) (*material, error) {
	m, err := k.files.read(old)
	if err != nil || m.sum == old.sum {
		return m, err
	}
	if !m.self.Equal(old.self) {
		return nil, fmt.Errorf("certificate %s was issued to %v, but this is %v: install its own certificate "+
			"before a restart", k.files.Cert, m.self, old.self)
	}
	m.clientOnly = old.clientOnly
	m.revoked, _ = k.files.readCRLs(m.signers, old.revoked) // Reload reports the error
	if err := m.findDefects(m.ownChain()).addedSince(old.findDefects(old.ownChain())); err != nil {
		return nil, fmt.Errorf("with the CA file %s, certificate %s %w", k.files.CA, k.files.Cert, err)
	}
	if !bytes.Equal(m.trusted, old.trusted) {
		return m, k.checkNodesTrusted(m)
	}
	return m, nil
}

// ErrNodesUntrusted means that a new CA file was refused because of the certificates that the nodes showed last. An
// open connection never shows a newer one, so a program that makes no other should connect to the nodes again.
var ErrNodesUntrusted = errors.New("trusts none of the connected nodes")

// checkNodesTrusted refuses CAs that would cut this program off from all nodes. One trusted node is enough, because
// dropping a CA must be able to lock out the thief of its key.
func (k *Keeper) checkNodesTrusted(m *material) error {
	connected := map[string][]*x509.Certificate{}
	k.mu.Lock()
	for c := range k.open {
		if c.peer.Kind == Node && !c.peer.Equal(m.self) {
			connected[c.peer.Name] = k.nodeChains[c.peer.Name]
		}
	}
	k.mu.Unlock()
	for _, chain := range connected {
		if m.verifyChain(chain, x509.ExtKeyUsageAny, false) == nil {
			return nil
		}
	}
	if len(connected) == 0 {
		return nil
	}
	return fmt.Errorf("CA file %s %w (%s): keep their CA in it until they have new certificates", k.files.CA,
		ErrNodesUntrusted, strings.Join(slices.Sorted(maps.Keys(connected)), ", "))
}

// Unusable returns why the certificate, key and CA files on disk would leave this program unable to start or to
// connect after a restart, or nil. It is as of the last reload.
func (k *Keeper) Unusable() error {
	if err := k.unusable.Load(); err != nil {
		return *err
	}
	return nil
}

// rejection is this side's refusal of a peer's certificate.
type rejection struct{ error }

func (r rejection) Unwrap() error { return r.error }

// IsRejection reports whether a connection failed because either side refused the other's certificate.
func IsRejection(err error) bool {
	_, own := errors.AsType[rejection](err)
	return own || Refusal(err) != nil
}
