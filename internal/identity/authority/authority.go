// Package authority is the built-in CA of a witness, for sites without their own. It uses no files and no clock.
package authority

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
)

// The types of PEM blocks.
const (
	blockCertificate = "CERTIFICATE"
	blockKey         = "PRIVATE KEY"
	blockRequest     = "CERTIFICATE REQUEST"
	blockRevoked     = "X509 CRL"
)

// leeway is how far certificates are backdated, for hosts whose wall clocks lag.
const leeway = 5 * time.Minute

// Authority signs the certificates of one witness's peers.
type Authority struct {
	witness string
	cert    *x509.Certificate
	key     crypto.Signer
	others  []*x509.Certificate // also trusted by peers during a CA rotation
}

// New creates a self-signed CA.
func New(witness string, now time.Time, valid time.Duration) (*Authority, error) {
	if err := protocol.CheckName("the witness's name", witness); err != nil {
		return nil, err
	}
	if valid <= 0 {
		return nil, fmt.Errorf("create a CA: the lifetime (%v) must be above 0", valid)
	}
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: "witness " + witness},
		NotBefore: now.Add(-leeway), NotAfter: now.Add(valid),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		URIs:     []*url.URL{{Scheme: identity.Scheme, Host: witness, Path: "/authority"}},
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the CA certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		return nil, fmt.Errorf("create a CA: %q cannot be in certificates, choose another name: %w", witness, err)
	}
	return &Authority{witness: witness, cert: cert, key: key}, nil
}

// Read loads a CA created by New. certPEM may also hold other CAs, in any order; the key selects this one.
func Read(certPEM, keyPEM []byte) (*Authority, error) {
	a, err := read(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	return a, nil
}

func read(certPEM, keyPEM []byte) (*Authority, error) {
	all, err := identity.Certificates(certPEM)
	if err != nil {
		return nil, fmt.Errorf("its certificate: %w", err)
	}
	for _, cert := range all {
		var pair tls.Certificate
		if pair, err = tls.X509KeyPair(encodePEM(blockCertificate, cert.Raw), configfile.Decode(keyPEM)); err != nil {
			continue
		}
		key, ok := pair.PrivateKey.(crypto.Signer)
		if !ok || !cert.IsCA {
			return nil, errors.New("it is not a CA certificate")
		}
		for _, u := range cert.URIs {
			if u.Scheme == identity.Scheme && u.Path == "/authority" {
				a := &Authority{witness: u.Host, cert: cert, key: key}
				return a, a.Trust(all...)
			}
		}
		return nil, errors.New("its certificate names no witness, so it was not made for one")
	}
	return nil, err
}

// Witness returns the name of the CA's witness.
func (a *Authority) Witness() string { return a.witness }

// Trust sets the other CAs that peers should trust during a CA rotation.
func (a *Authority) Trust(others ...*x509.Certificate) error {
	var list []*x509.Certificate
	for _, c := range others {
		if !c.IsCA {
			return fmt.Errorf("the certificate of %q is not a CA certificate", c.Subject)
		}
		if !c.Equal(a.cert) && !slices.ContainsFunc(list, c.Equal) {
			list = append(list, c)
		}
	}
	a.others = list
	return nil
}

// Others returns the other CAs that peers should trust.
func (a *Authority) Others() []*x509.Certificate { return a.others }

// CertPEM returns the CA bundle: this CA's certificate, followed by the other trusted ones.
func (a *Authority) CertPEM() []byte {
	raw := encodePEM(blockCertificate, a.cert.Raw)
	for _, c := range a.others {
		raw = append(raw, encodePEM(blockCertificate, c.Raw)...)
	}
	return raw
}

// KeyPEM returns the CA key. Anyone with it can impersonate any node, host or user.
func (a *Authority) KeyPEM() ([]byte, error) { return KeyPEM(a.key) }

// Sign issues a certificate for an identity and its key. The lifetime is valid, capped at the CA's expiry, and
// must be positive. A node's certificate includes the node's name as a DNS name.
func (a *Authority) Sign(key crypto.PublicKey, who identity.Identity, now time.Time, valid time.Duration) (
	[]byte, error,
) {
	return a.SignWithAddresses(key, who, nil, now, valid)
}

// SignWithAddresses is Sign for a node whose certificate is also valid for the given DNS names and IP addresses.
// Standard TLS clients check only these, not the witness:// URI, so no host or user may have any: it could pose as a
// node.
func (a *Authority) SignWithAddresses(
	key crypto.PublicKey, who identity.Identity, addresses []string, now time.Time, valid time.Duration,
) ([]byte, error) {
	if who.Kind != identity.Node && len(addresses) > 0 {
		return nil, fmt.Errorf("sign the certificate of %v: only a node's certificate has addresses", who)
	}
	if err := cmp.Or(who.Validate(), checkKey(key)); err != nil {
		return nil, fmt.Errorf("sign the certificate of %v: %w", who, err)
	}
	if who.Witness != a.witness {
		return nil, fmt.Errorf("sign the certificate of %v: the CA belongs to witness %s, not %s", who, a.witness,
			who.Witness)
	}
	end, err := a.leafExpiry(now, valid)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %v: %w", who, err)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: who.Name, OrganizationalUnit: []string{string(who.Kind)}},
		NotBefore: now.Add(-leeway), NotAfter: end, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		URIs: []*url.URL{who.URI()},
	}
	if who.Kind != identity.User { // a person's key must not be able to pose as a node
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if who.Kind == identity.Node {
		if err := addAddresses(template, who.Name, addresses); err != nil {
			return nil, fmt.Errorf("sign the certificate of %v: %w", who, err)
		}
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, a.cert, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %v: %w", who, err)
	}
	return encodePEM(blockCertificate, raw), nil
}

// leafExpiry returns the expiry of a certificate issued now.
func (a *Authority) leafExpiry(now time.Time, valid time.Duration) (time.Time, error) {
	if valid <= 0 {
		return time.Time{}, fmt.Errorf("the lifetime (%v) must be above 0", valid)
	}
	if !now.Before(a.cert.NotAfter) {
		return time.Time{}, fmt.Errorf("the CA expired on %s: create a new one, and trust both during the rotation",
			a.cert.NotAfter.UTC().Format(time.DateOnly))
	}
	if end := now.Add(valid); end.Before(a.cert.NotAfter) {
		return end, nil
	}
	return a.cert.NotAfter, nil
}

// NewKey generates a private key (ECDSA, P-256).
func NewKey() (crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	return key, nil
}

// KeyPEM encodes a private key as PEM.
func KeyPEM(key crypto.Signer) ([]byte, error) {
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a key: %w", err)
	}
	return encodePEM(blockKey, raw), nil
}

// Request creates a certificate signing request (CSR).
func Request(key crypto.Signer, name string) ([]byte, error) {
	raw, err := x509.CreateCertificateRequest(rand.Reader,
		&x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
	if err != nil {
		return nil, fmt.Errorf("create a certificate request: %w", err)
	}
	return encodePEM(blockRequest, raw), nil
}

// RequestedKey verifies a CSR's signature and returns its public key. All other fields are ignored, because the
// requester must not choose its identity.
func RequestedKey(request []byte) (crypto.PublicKey, error) {
	block, _ := pem.Decode(configfile.Decode(request))
	if block == nil || block.Type != blockRequest {
		return nil, errors.New("the certificate request is not a PEM block of type " + blockRequest)
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("read the certificate request: %w", err)
	}
	// Check the key first, because verifying a huge key's signature takes seconds.
	if err := checkKey(csr.PublicKey); err != nil {
		return nil, fmt.Errorf("read the certificate request: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("read the certificate request: %w", err)
	}
	return csr.PublicKey, nil
}

// checkKey refuses keys that are too weak, too long, or of an untested type.
func checkKey(key crypto.PublicKey) error {
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		if k.Curve == elliptic.P256() || k.Curve == elliptic.P384() {
			return nil
		}
	case ed25519.PublicKey:
		return nil
	case *rsa.PublicKey:
		if n := k.N.BitLen(); n >= 2048 && n <= 8192 {
			return nil
		}
	}
	return fmt.Errorf("unsupported key of type %T: use ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 8192 bits", key)
}

func newSerial() (*big.Int, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("generate a serial number: %w", err)
	}
	return serial, nil
}

func encodePEM(kind string, raw []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: raw})
}
