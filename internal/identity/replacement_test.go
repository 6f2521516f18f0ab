package identity_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// Files that a peer would refuse are reported and not used. A start with them succeeds, and names the defect.
func TestReplacementVerifiedAsPeerWould(t *testing.T) {
	home, other := identitytest.New(t, "house"), identitytest.New(t, "house")
	for _, who := range []identity.Identity{{Kind: identity.Node, Name: "n1"}, {Kind: identity.Host, Name: "db1"}} {
		for _, c := range []struct {
			want    string
			replace func(identity.Files)
		}{
			{"usage clientAuth", func(f identity.Files) { home.RestrictUsage(f, x509.ExtKeyUsageServerAuth) }},
			{"usage serverAuth", func(f identity.Files) { home.RestrictUsage(f, x509.ExtKeyUsageClientAuth) }},
			{"does not chain", func(f identity.Files) { other.Replace(f, who, hour) }},
			{"does not chain", func(f identity.Files) { identitytest.Trust(f, other) }},
			{"was revoked", func(f identity.Files) {
				home.Replace(f, who, hour)
				writeTestFile(t, f.Revoked, home.Revoked(f.Cert))
			}},
			{"TLS 1.3", func(f identity.Files) { replaceWithP224(t, f, who) }},
		} {
			f := home.Files(who, hour)
			k := identitytest.Open(t, f, who.Kind)
			c.replace(f)
			k.Reload(t.Context())
			if !strings.Contains(k.Trouble(), c.want) || !k.Broken() || k.Unusable() == nil {
				t.Errorf("%v: trouble %q, want %q", who, k.Trouble(), c.want)
			}
			peer, anyone := home.Keeper(identity.Node, "n2"), identity.Only(identity.Node, identity.Host)
			_, _, outgoing := identitytest.Connect(t, k, peer, anyone, anyone)
			_, _, incoming := identitytest.Connect(t, peer, k, anyone, anyone)
			if err := errors.Join(outgoing, incoming); err != nil {
				t.Errorf("%v, %s: the previous files are not in use: %v", who, c.want, err)
			}

			restarted := identitytest.Open(t, f, who.Kind)
			restarted.Reload(t.Context())
			if !strings.Contains(restarted.Trouble(), c.want) || restarted.Unusable() == nil {
				t.Errorf("%v after a restart: trouble %q, want %q", who, restarted.Trouble(), c.want)
			}
			home.Replace(f, who, hour)
			identitytest.Trust(f, home)
			if restarted.Reload(t.Context()); restarted.Trouble() != "" || restarted.Unusable() != nil {
				t.Errorf("%v, %s: trouble %q with good files", who, c.want, restarted.Trouble())
			}
		}
	}
}

// A host that only calls the nodes needs neither serverAuth nor its own CA.
func TestClientOnlyCertificate(t *testing.T) {
	home, other := identitytest.New(t, "house"), identitytest.New(t, "house")
	f := home.Files(identity.Identity{Kind: identity.Host, Name: "pve1"}, hour)
	identitytest.Trust(f, other)
	k, err := identity.OpenClient(f, identity.Host, nil)
	if err != nil || k.Trouble() != "" {
		t.Fatalf("%v, trouble %q", err, k.Trouble())
	}
	home.RestrictUsage(f, x509.ExtKeyUsageClientAuth)
	if k.Reload(t.Context()); k.Trouble() != "" {
		t.Error(k.Trouble())
	}
	home.RestrictUsage(f, x509.ExtKeyUsageServerAuth)
	if k.Reload(t.Context()); !strings.Contains(k.Trouble(), "usage clientAuth") {
		t.Errorf("trouble %q without clientAuth", k.Trouble())
	}
}

func replaceWithP224(t *testing.T, f identity.Files, who identity.Identity) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	who.Witness = "house"
	template := &x509.Certificate{URIs: []*url.URL{who.URI()}, NotAfter: time.Now().Add(hour)}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := authority.KeyPEM(key)
	if err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, f.Key, secret)
	writeTestFile(t, f.Cert, certPEM(&testCA{cert: &x509.Certificate{Raw: raw}}))
}

func TestRenewalNeedsBothUsages(t *testing.T) {
	home := identitytest.New(t, "house")
	f := home.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
	renewal, err := identitytest.Open(t, f, identity.Host).Renew()
	if err != nil {
		t.Fatal(err)
	}
	renewed := f
	renewed.Cert += ".renewed"
	raw, _ := os.ReadFile(f.Cert)
	writeTestFile(t, renewed.Cert, raw)
	home.RestrictUsage(renewed, x509.ExtKeyUsageClientAuth)
	raw, _ = os.ReadFile(renewed.Cert)
	if err := renewal.Check(raw); err == nil || !strings.Contains(err.Error(), "serverAuth") {
		t.Errorf("got %v", err)
	}
}

// The old CA cannot be dropped while all connected nodes depend on it, but one node that still does cannot prevent it.
func TestCAFileMustTrustANode(t *testing.T) {
	old := identitytest.New(t, "house")
	next, anyone := old.Successor(), identity.Only(identity.Node, identity.Host)
	open := func(ca identitytest.CA, kind identity.Kind, name string) (*identity.Keeper, identity.Files) {
		f := ca.Files(identity.Identity{Kind: kind, Name: name}, hour)
		identitytest.Trust(f, old, next)
		return identitytest.Open(t, f, kind), f
	}
	host, f := open(next, identity.Host, "db1")
	connect := func(ca identitytest.CA, name string) {
		node, _ := open(ca, identity.Node, name)
		if _, _, err := identitytest.Connect(t, host, node, anyone, anyone); err != nil {
			t.Fatal(err)
		}
	}
	connect(old, "n1")
	connect(old, "n2")
	identitytest.Trust(f, next)
	if host.Reload(t.Context()); !errors.Is(host.Unusable(), identity.ErrNodesUntrusted) {
		t.Errorf("got %v", host.Unusable())
	}
	connect(next, "n1")
	if host.Reload(t.Context()); host.Trouble() != "" || string(host.Authorities()) != string(next.CertPEM()) {
		t.Errorf("the CA file is not in use: %s", host.Trouble())
	}
}
