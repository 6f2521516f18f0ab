package identity_test

import (
	"bytes"
	"crypto/x509"
	"net/url"
	"testing"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

func FuzzParse(f *testing.F) {
	f.Add("witness://house/node/n1")
	f.Add("witness://house/user/admin/ann?label=team%3Da&label=x=b")
	f.Add("witness://house/user/viewer/a?label=a=b#c")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := url.Parse(text)
		if err != nil {
			return
		}
		who, err := identity.Parse(u)
		if err != nil {
			return
		}
		again, err := identity.Parse(who.URI())
		if err != nil || !again.Equal(who) {
			t.Errorf("%q parsed as %v, then as %v: %v", text, who, again, err)
		}
	})
}

// FuzzToken checks that an accepted token round-trips.
func FuzzToken(f *testing.F) {
	good := identity.Token{ID: "id", Secret: "secret", Authority: [32]byte{1}}.String()
	f.Add(good)
	f.Add(good[:len(good)-1])
	f.Add(" " + good + "\n")
	f.Add("wt1...")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := identity.ParseToken(text)
		if err != nil {
			return
		}
		if again, err := identity.ParseToken(token.String()); err != nil || again != token {
			t.Errorf("%q parsed as %v, then as %v: %v", text, token, again, err)
		}
	})
}

// addSeeds adds a CA's output, both intact and with typical copy errors.
func addSeeds(f *testing.F) (ca []byte) {
	f.Helper()
	house := identitytest.New(f, "house")
	for _, raw := range [][]byte{house.CertPEM(), house.Revoked()} {
		f.Add(raw)
		f.Add(raw[:len(raw)/2])
		f.Add(append(bytes.Clone(raw[:len(raw)/2]), raw...))
		f.Add(append(bytes.Clone(raw), raw...))
		f.Add(append([]byte("a comment\n"), raw...))
	}
	f.Add([]byte("<html>"))
	f.Add([]byte{})
	return house.CertPEM()
}

// FuzzCertificates parses arbitrary input, as in a node's response to a renewal. On success, each BEGIN marker
// must yield a certificate.
func FuzzCertificates(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, raw []byte) {
		list, err := identity.Certificates(raw)
		if err != nil {
			return
		}
		if n := bytes.Count(raw, []byte("-----BEGIN CERTIFICATE-----")); len(list) == 0 || len(list) != n {
			t.Errorf("%d certificates in a file with %d", len(list), n)
		}
		for _, c := range list {
			_, _ = identity.Of(c)
		}
	})
}

// FuzzRevoked parses arbitrary input as CRLs. Input without a CRL, or with a skipped one, must return an error.
func FuzzRevoked(f *testing.F) {
	signers, err := identity.Certificates(addSeeds(f))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, known := range [][]*x509.Certificate{nil, signers} {
			lists, err := identity.ParseRevoked(raw, known)
			n := bytes.Count(raw, []byte("-----BEGIN X509 CRL-----"))
			if err == nil && (lists == 0 || lists > n) {
				t.Errorf("%d lists in a file with %d, and no error", lists, n)
			}
		}
	})
}
