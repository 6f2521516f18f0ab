package authority_test

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

const hour = time.Hour

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newTestCA() *authority.Authority { return must(authority.New("house", time.Now(), 1000*hour)) }

// A CA keeps the other trusted CAs, regardless of their order in the file, and includes them in its bundle.
func TestTrust(t *testing.T) {
	old, home := newTestCA(), newTestCA()
	key := must(home.KeyPEM())
	if err := home.Trust(must(identity.Certificates(slices.Concat(old.CertPEM(), home.CertPEM(), old.CertPEM())))...); err != nil {
		t.Fatal(err)
	}
	both := slices.Concat(home.CertPEM()) // its own first: tokens carry the fingerprint of the first
	if n := len(must(identity.Certificates(both))); n != 2 {
		t.Errorf("%d certificates, want the two", n)
	}
	for what, file := range map[string][]byte{
		"as it was written": both, "the other one first": append(old.CertPEM(), must(authority.Read(both, key)).CertPEM()...),
	} {
		again, err := authority.Read(file, key)
		if err != nil || !bytes.Equal(again.CertPEM(), both) || len(again.Others()) != 1 {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := authority.Read(old.CertPEM(), key); err == nil || !strings.Contains(err.Error(), "does not match") {
		t.Errorf("mismatched key: %v", err)
	}
	who := identity.Identity{Witness: "house", Kind: identity.Host, Name: "db1"}
	leaf := must(identity.Certificates(must(home.Sign(must(authority.NewKey()).Public(), who, time.Now(), hour))))
	if err := home.Trust(leaf...); err == nil || !strings.Contains(err.Error(), "not a CA certificate") {
		t.Errorf("a host certificate as a CA: %v", err)
	}
}

// A certificate can be revoked by serial number alone, and is listed only once.
func TestRevokeSerials(t *testing.T) {
	home := newTestCA()
	list := must(home.RevokeSerials(nil, time.Now(), big.NewInt(7)))
	list = must(home.RevokeSerials(list, time.Now(), big.NewInt(9), big.NewInt(7)))
	block, _ := pem.Decode(list)
	if n := len(must(x509.ParseRevocationList(block.Bytes)).RevokedCertificateEntries); n != 2 {
		t.Errorf("%d are revoked, want 2", n)
	}
	own := must(identity.Certificates(home.CertPEM()))[0].SerialNumber
	for what, serial := range map[string]*big.Int{
		"nothing": big.NewInt(0), "negative": big.NewInt(-1), "too long": new(big.Int).Lsh(own, 160), "the " +
			"CA's own": own,
	} {
		if _, err := home.RevokeSerials(list, time.Now(), serial); err == nil {
			t.Errorf("%s: revoked", what)
		}
	}
}

// newCSR returns a CSR for the key.
func newCSR(key crypto.Signer) []byte { return must(authority.Request(key, "db1")) }

func TestRequestedKey(t *testing.T) {
	key := must(authority.NewKey())
	if got := must(authority.RequestedKey(newCSR(key))); !got.(interface{ Equal(crypto.PublicKey) bool }).Equal(key.Public()) {
		t.Error("another key")
	}
	for _, c := range []struct {
		what string
		raw  []byte
		want string
	}{
		{"a weak key", newCSR(must(rsa.GenerateKey(rand.Reader, 1024))), "RSA of 2048"},
		{"a key that takes seconds to verify", hugeKeyCSR(), "RSA of 2048"},
		{"no request", newTestCA().CertPEM(), "CERTIFICATE REQUEST"},
	} {
		start := time.Now()
		_, err := authority.RequestedKey(c.raw)
		if err == nil || !strings.Contains(err.Error(), c.want) || time.Since(start) > 5*time.Second {
			t.Errorf("%s: %v after %v", c.what, err, time.Since(start))
		}
	}
}

// hugeKeyCSR returns a CSR for a 100,000-bit key, with a bogus signature.
func hugeKeyCSR() []byte {
	n := new(big.Int).Lsh(big.NewInt(1), 100_000)
	public := must(x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: n.Add(n, big.NewInt(1)), E: 1<<31 - 1}))
	type info struct {
		Version    int
		Subject    asn1.RawValue
		Public     asn1.RawValue
		Attributes asn1.RawValue
	}
	raw := must(asn1.Marshal(struct {
		Info      info
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}{
		info{0, asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true}, asn1.RawValue{FullBytes: public},
			asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true}},
		pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 11}, Parameters: asn1.NullRawValue},
		asn1.BitString{Bytes: make([]byte, 12_501), BitLength: 8 * 12_501},
	}))
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: raw})
}

// FuzzRequestedKey parses arbitrary input as the CSR of an enrolling or renewing host.
func FuzzRequestedKey(f *testing.F) {
	good := newCSR(must(authority.NewKey()))
	f.Add(good)
	f.Add(good[:len(good)/2])
	f.Add(newTestCA().CertPEM())
	f.Fuzz(func(t *testing.T, raw []byte) {
		key, err := authority.RequestedKey(raw)
		if (key == nil) != (err != nil) {
			t.Errorf("%q: %v, %v", raw, key, err)
		}
	})
}

// FuzzFiles parses arbitrary input as a CA's files.
func FuzzFiles(f *testing.F) {
	a := newTestCA()
	key := must(a.KeyPEM())
	f.Add(a.CertPEM(), key, must(a.Revoke(nil, time.Now())))
	f.Add(append(newTestCA().CertPEM(), a.CertPEM()...), key, []byte{})
	f.Fuzz(func(t *testing.T, cert, key, list []byte) {
		if a, err := authority.Read(cert, key); (a == nil) != (err != nil) {
			t.Errorf("%v, %v", a, err)
		}
		if next, err := a.Revoke(list, time.Now()); (next == nil) != (err != nil) {
			t.Errorf("%s, %v", next, err)
		}
	})
}
