package identity

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Files holds the paths of the PEM files of an identity.
type Files struct {
	// Cert is the identity's certificate, followed by any intermediates. Key is its private key.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// CA holds the trusted CA certificates. During a CA rotation it holds both the old and the new one.
	CA string `yaml:"ca"`
	// Revoked holds the concatenated CRLs of the CAs. The default is revoked.crl next to CA, if that exists.
	Revoked string `yaml:"revoked"`
}

// checkNotWritable returns an error naming the files that other users can write.
func (f Files) checkNotWritable() error { return CheckNotWritable(f.Cert, f.Key, f.CA, f.listsPath()) }

// material is one loaded version of the files.
type material struct {
	sum     [sha256.Size]byte // of all files except the CRLs
	self    Identity
	pair    tls.Certificate
	roots   *x509.CertPool
	trusted []byte              // the same, PEM
	issuer  *x509.Certificate   // the trusted CA that directly signed pair, or nil
	signers []*x509.Certificate // CAs whose CRLs can be verified: roots, and the intermediates of pair
	revoked revoked             // the active CRLs
	chains  *chains
	refused error // why peers would refuse pair, apart from its dates

	clientOnly bool // see OpenClient
}

// read loads and checks the certificate, key and CAs. It may fail temporarily while a file is being replaced.
// Files that are unchanged since known (which may be nil) are not parsed again. For CRLs see [Files.readCRLs].
func (f Files) read(known *material) (*material, error) {
	var raw [3][]byte
	sum := sha256.New()
	for n, path := range []string{f.Cert, f.Key, f.CA} {
		var err error
		raw[n], err = configfile.Read(path)
		if err != nil {
			return nil, fmt.Errorf("read certificates: %w", err)
		}
		sum.Write(binary.BigEndian.AppendUint64(nil, uint64(len(raw[n]))))
		sum.Write(raw[n])
	}
	if err := CheckKeyMode(f.Key); err != nil {
		return nil, err
	}
	m := &material{roots: x509.NewCertPool(), trusted: raw[2]}
	sum.Sum(m.sum[:0])
	if known != nil && known.sum == m.sum {
		return new(*known), nil
	}
	if err := m.readPair(raw[0], raw[1]); err != nil {
		return nil, fmt.Errorf("certificate %s and key %s: %w", f.Cert, f.Key, err)
	}
	authorities, err := Certificates(raw[2])
	if err != nil {
		return nil, fmt.Errorf("CA file %s: %w", f.CA, err)
	}
	m.chains = newChains(f, m.pair.Leaf, m.signers, authorities)
	m.signers = append(m.signers, authorities...)
	for _, a := range authorities {
		m.roots.AddCert(a)
		// Send the CA certificate too, because an enrolling host has only the fingerprint in its token.
		if bytes.Equal(a.RawSubject, m.pair.Leaf.RawIssuer) && m.pair.Leaf.CheckSignatureFrom(a) == nil {
			m.issuer = a
			if len(m.pair.Certificate) == 1 {
				m.pair.Certificate = append(m.pair.Certificate, a.Raw)
			}
		}
	}
	return m, nil
}

// readPair reads the identity's certificate and key, which may share a file.
func (m *material) readPair(cert, key []byte) (err error) {
	if _, err = decodePEM(cert); err != nil {
		return err
	}
	m.pair, err = tls.X509KeyPair(cert, key)
	if err != nil {
		return err
	}
	m.pair.Leaf, err = x509.ParseCertificate(m.pair.Certificate[0])
	if err != nil {
		return err
	}
	for _, raw := range m.pair.Certificate[1:] {
		c, err := x509.ParseCertificate(raw)
		if err != nil {
			return fmt.Errorf("an intermediate certificate: %w", err)
		}
		m.signers = append(m.signers, c)
	}
	m.self, err = Of(m.pair.Leaf)
	return err
}

// loadKeyPair reads the current certificate and key files.
func (f Files) loadKeyPair() (tls.Certificate, error) {
	cert, err := configfile.Read(f.Cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := configfile.Read(f.Key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// Certificates parses one or more PEM certificates. A truncated certificate is an error and is never skipped.
func Certificates(raw []byte) ([]*x509.Certificate, error) {
	all, err := decodePEM(raw)
	if err != nil {
		return nil, err
	}
	list := make([]*x509.Certificate, len(all))
	for n, b := range all {
		if b.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("it holds a PEM block %s, but must contain only certificates", b.Type)
		}
		list[n], err = x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// decodePEM returns the PEM blocks of a file, which must have at least one. On error it returns the complete
// blocks. It counts BEGIN markers, because package pem skips a truncated block, such as a copy to a full disk
// leaves.
func decodePEM(raw []byte) ([]*pem.Block, error) {
	raw = configfile.Decode(raw)
	marks := bytes.Count(raw, []byte("-----BEGIN ")) + bytes.Count(raw, []byte("-----END "))
	var all []*pem.Block
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block)
	}
	switch {
	case marks != 2*len(all):
		return all, errors.New("it is truncated: copy it again")
	case len(all) == 0:
		return nil, errors.New("not a PEM file: it has no -----BEGIN line")
	}
	return all, nil
}

// leeway is how far in the future a certificate's validity may begin. Wall clocks can lag by minutes, and not
// every CA backdates its certificates.
const leeway = 5 * time.Minute

// verifyChain verifies a peer's chain for the given use against the current CAs and CRLs. If dated is false, the
// chain need only have been valid at some time; its certificates and the CA may have expired at different times.
func (m *material) verifyChain(chain []*x509.Certificate, use x509.ExtKeyUsage, dated bool) error {
	if len(chain) == 0 {
		return errors.New("no certificate was sent")
	}
	o := x509.VerifyOptions{
		Roots: m.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{use},
	}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	times := []time.Time{clock.Now(), clock.Now().Add(leeway)}
	if !dated {
		for _, c := range chain {
			times = append(times, c.NotAfter, c.NotBefore)
		}
	}
	var first error // the error for the current time
	for _, o.CurrentTime = range times {
		err := m.verifyChainAt(chain[0], o)
		if err == nil || errors.Is(err, errRevoked) {
			return err
		}
		if first == nil {
			first = err
		}
	}
	return first
}

func (m *material) verifyChainAt(leaf *x509.Certificate, o x509.VerifyOptions) error {
	verified, err := leaf.Verify(o)
	if err != nil {
		return err
	}
	for _, path := range verified {
		if !m.revoked.revokesAny(path, m.signers) {
			return nil
		}
	}
	return errRevoked
}

// outOfDate returns an error if a certificate has expired or is not yet valid.
func outOfDate(c *x509.Certificate) error {
	switch at := clock.Now(); {
	case at.After(c.NotAfter):
		return fmt.Errorf("expired on %s: replace it", c.NotAfter.UTC().Format(minute))
	case at.Add(leeway).Before(c.NotBefore):
		return fmt.Errorf("is not valid before %s, but the local time is %s: check the clock",
			c.NotBefore.UTC().Format(minute), at.UTC().Format(minute))
	}
	return nil
}

const minute = "2006-01-02 15:04 MST"
