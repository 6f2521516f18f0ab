//go:build linux

package instance

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

func TestLibpqParams(t *testing.T) {
	now := time.Now()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(name string, isCA bool, issuer *x509.Certificate) *x509.Certificate {
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: now.Add(time.Hour),
			IsCA: isCA, BasicConstraintsValid: true,
		}
		if issuer == nil {
			issuer = c
		}
		der, err := x509.CreateCertificate(rand.Reader, c, issuer, key.Public(), key)
		if err == nil {
			c, err = x509.ParseCertificate(der)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	pin := func(chain ...*x509.Certificate) trust { return trust{chain: chain, file: "pin"} }
	ca, own := issue("ca", true, nil), issue("snakeoil", false, nil)
	signed, misnamed := issue("db1", false, ca), issue("db9", false, ca)
	for _, c := range []struct {
		name             string
		trust            trust
		after            time.Duration
		sslmode, binding string
	}{
		{name: "no pin", trust: trust{basis: basisUnpinned}},
		{name: "self-signed", trust: pin(own), sslmode: "verify-ca"},
		{name: "expired", trust: pin(own), after: 2 * time.Hour, sslmode: "require"},
		{name: "not stored", trust: trust{chain: []*x509.Certificate{own}}, sslmode: "require"},
		{name: "with its issuer", trust: pin(signed, ca), sslmode: "verify-full"},
		{name: "for another name", trust: pin(misnamed, ca), sslmode: "require"},
		{name: "without its issuer", trust: pin(signed), sslmode: "require"},
		{
			name: "with SCRAM", trust: trust{chain: []*x509.Certificate{signed}, basis: basisBinding},
			sslmode: "require", binding: "require",
		},
	} {
		got := c.trust.libpqParams("db1", now.Add(c.after))
		if got["sslmode"] != c.sslmode || got["channel_binding"] != c.binding {
			t.Errorf("%s: got %v; want sslmode %q and channel_binding %q", c.name, got, c.sslmode, c.binding)
		}
	}
}

func TestSameUpstream(t *testing.T) {
	plain := sqlconn.DSN(map[string]string{"host": "db1", "passfile": "/a sslmode='x'", "user": "u"})
	for _, c := range []struct {
		params map[string]string
		want   bool
	}{
		{map[string]string{
			"channel_binding": "require", "host": "db1", "passfile": "/a sslmode='x'", "sslmode": "require",
			"sslrootcert": `/it's\`, "user": "u",
		}, true},
		{map[string]string{"host": "db2", "passfile": "/a sslmode='x'", "user": "u"}, false},
		{map[string]string{"host": "db1", "passfile": "/a sslmode='y'", "user": "u"}, false},
	} {
		if other := sqlconn.DSN(c.params); SameUpstream(plain, other) != c.want {
			t.Errorf("%s and %s: want %v", plain, other, c.want)
		}
	}
}
