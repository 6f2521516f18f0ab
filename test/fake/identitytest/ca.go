// Package identitytest issues certificates for tests.
package identitytest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

// CA is a test CA for one witness. Any error fails the test.
type CA struct {
	*authority.Authority
	t     testing.TB
	begin time.Time // start of validity of issued certificates; zero: the time of issue
}

// New creates a CA that outlasts any test, and is old enough to have issued expired certificates.
func New(t testing.TB, witness string) CA {
	t.Helper()
	return newHouse(t, witness, time.Now().Add(-10*24*time.Hour))
}

// Successor returns a new CA to rotate to.
func (h CA) Successor() CA {
	h.t.Helper()
	return newHouse(h.t, h.Witness(), time.Now())
}

func newHouse(t testing.TB, witness string, begin time.Time) CA {
	t.Helper()
	a, err := authority.New(witness, begin, 100_000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return CA{Authority: a, t: t}
}

// At returns a copy that issues certificates valid from begin.
func (h CA) At(begin time.Time) CA {
	h.begin = begin
	return h
}

// Files issues a certificate into a new directory, with an empty CRL. who.Witness defaults to the CA's witness.
func (h CA) Files(who identity.Identity, valid time.Duration) identity.Files {
	h.t.Helper()
	dir := h.t.TempDir()
	f := identity.Files{
		Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt"),
		Revoked: filepath.Join(dir, "revoked.crl"),
	}
	if err := os.Chmod(dir, 0o700); err != nil { // regardless of the umask
		h.t.Fatal(err)
	}
	h.put(f.CA, h.CertPEM())
	h.put(f.Revoked, h.Revoked())
	h.Replace(f, who, valid)
	return f
}

// Replace overwrites the files with a new certificate and key.
func (h CA) Replace(f identity.Files, who identity.Identity, valid time.Duration) {
	h.t.Helper()
	if who.Witness == "" {
		who.Witness = h.Witness()
	}
	begin := h.begin
	if begin.IsZero() {
		begin = time.Now()
	}
	key, err := authority.NewKey()
	if err != nil {
		h.t.Fatal(err)
	}
	cert, err := h.Sign(key.Public(), who, begin, valid)
	if err != nil {
		h.t.Fatal(err)
	}
	secret, err := authority.KeyPEM(key)
	if err != nil {
		h.t.Fatal(err)
	}
	h.put(f.Key, secret)
	h.put(f.Cert, cert)
}

// Trust makes an identity trust exactly these CAs.
func Trust(f identity.Files, houses ...CA) {
	var all []byte
	for _, h := range houses {
		h.t.Helper()
		all = append(all, h.CertPEM()...)
	}
	houses[0].put(f.CA, all)
}

// Revoked returns a CRL that revokes the certificates in these files.
func (h CA) Revoked(files ...string) []byte {
	h.t.Helper()
	var certs []*x509.Certificate
	for _, f := range files {
		raw, err := os.ReadFile(f)
		if err != nil {
			h.t.Fatal(err)
		}
		chain, err := identity.Certificates(raw)
		if err != nil {
			h.t.Fatal(err)
		}
		certs = append(certs, chain[0])
	}
	list, err := h.Revoke(nil, time.Now(), certs...)
	if err != nil {
		h.t.Fatal(err)
	}
	return list
}

// Open loads the identity in these files.
func Open(t testing.TB, f identity.Files, kind identity.Kind) *identity.Keeper {
	t.Helper()
	k, err := identity.Open(f, kind, nil)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// Keeper returns a Keeper with a new certificate that is valid for a year.
func (h CA) Keeper(kind identity.Kind, name string) *identity.Keeper {
	h.t.Helper()
	who := identity.Identity{Kind: kind, Name: name}
	if kind == identity.User {
		who.Role = identity.Admin
	}
	return Open(h.t, h.Files(who, 365*24*time.Hour), kind)
}

func (h CA) put(path string, raw []byte) {
	h.t.Helper()
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		h.t.Fatal(err)
	}
}

// RestrictUsage reissues the certificate in the files for the same key, with only these extended key usages.
func (h CA) RestrictUsage(f identity.Files, usages ...x509.ExtKeyUsage) {
	h.t.Helper()
	own, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		h.t.Fatal(err)
	}
	caKey, err := h.KeyPEM()
	if err != nil {
		h.t.Fatal(err)
	}
	ca, err := tls.X509KeyPair(h.CertPEM(), caKey)
	if err != nil {
		h.t.Fatal(err)
	}
	own.Leaf.ExtKeyUsage = usages
	raw, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	if err != nil {
		h.t.Fatal(err)
	}
	h.put(f.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw}))
}
