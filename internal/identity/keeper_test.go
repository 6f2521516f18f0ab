package identity_test

import (
	"crypto/x509"
	"errors"
	"io"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

const hour = time.Hour

func writeTestFile(t *testing.T, path string, raw []byte) {
	t.Helper()
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestHandshakes(t *testing.T) {
	home, other := identitytest.New(t, "house"), identitytest.New(t, "house")
	garden := identitytest.New(t, "garden")
	now := time.Now()
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	node := func() *identity.Keeper { return home.Keeper(identity.Node, "n1") }
	host := func(f identity.Files) *identity.Keeper { return identitytest.Open(t, f, identity.Host) }
	revoked := home.Files(db1, hour)
	guarded := home.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
	writeTestFile(t, guarded.Revoked, home.Revoked(revoked.Cert))
	trusting := garden.Files(db1, hour) // of another witness, but with a CA that is trusted
	identitytest.Trust(trusting, garden, home)
	both := home.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
	identitytest.Trust(both, garden, home)
	for _, c := range []struct {
		what           string
		client, server *identity.Keeper
		expected       identity.Accept
		want           string // empty: it succeeds
	}{
		{"a host and a node", host(home.Files(db1, hour)), node(), identity.Named(identity.Node, "n1"), ""},
		{"wrong node name", host(home.Files(db1, hour)), node(), identity.Named(identity.Node, "n2"), "not node n2"},
		{"a host instead of a node", home.Keeper(identity.Host, "db1"), home.Keeper(identity.Host, "db2"),
			identity.Only(identity.Node), "not expected"},
		{"expired", host(home.At(now.Add(-2*hour)).Files(db1, hour)), node(), identity.Only(identity.Node), "expired"},
		{"not yet valid", host(home.At(now.Add(hour)).Files(db1, hour)), node(), identity.Only(identity.Node), "not yet valid"},
		{"from another CA", other.Keeper(identity.Host, "db1"), node(), identity.Only(identity.Node), "unknown authority"},
		{"from another witness",
			host(trusting), identitytest.Open(t, both, identity.Node), identity.Only(identity.Node), "another witness"},
		{"revoked", host(revoked), identitytest.Open(t, guarded, identity.Node), identity.Only(identity.Node), "revoked"},
		{"a user poses as a node", home.Keeper(identity.Host, "db1"), home.Keeper(identity.User, "eve"),
			func(identity.Identity) error { return nil }, "incompatible key usage"},
	} {
		_, _, err := identitytest.Connect(t, c.client, c.server, c.expected, identity.Only(identity.Host))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

// Replaced files apply to new connections and leave open ones alone. Connections with a revoked certificate are
// closed. Invalid files change nothing.
func TestReload(t *testing.T) {
	home, ctx := identitytest.New(t, "house"), t.Context()
	hostFiles := home.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
	nodeFiles := home.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
	host, node := identitytest.Open(t, hostFiles, identity.Host), identitytest.Open(t, nodeFiles, identity.Node)
	anyone := identity.Only(identity.Node, identity.Host)
	dialed, called, err := identitytest.Connect(t, host, node, anyone, anyone)
	if err != nil {
		t.Fatal(err)
	}
	works := func(what string) {
		t.Helper()
		go func() { _, _ = dialed.Write([]byte("x")) }()
		_ = called.SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := called.Read(make([]byte, 1)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	first, old := host.Expires(), hostFiles.Cert+".old"
	if raw, err := os.ReadFile(hostFiles.Cert); err != nil || os.WriteFile(old, raw, 0o600) != nil {
		t.Fatal(err)
	}
	home.Replace(hostFiles, identity.Identity{Kind: identity.Host, Name: "db1"}, 2*hour)
	host.Reload(ctx)
	if !host.Expires().After(first) || host.Trouble() != "" {
		t.Errorf("expires %v after a renewal, %v before; %s", host.Expires(), first, host.Trouble())
	}
	works("after a renewal")

	for _, bad := range []struct {
		what string
		do   func()
	}{
		{"another identity", func() { home.Replace(hostFiles, identity.Identity{Kind: identity.Host, Name: "db2"}, hour) }},
		{"mismatched key", func() {
			home.Replace(hostFiles, identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
			key, _ := authority.NewKey()
			raw, _ := authority.KeyPEM(key)
			writeTestFile(t, hostFiles.Key, raw)
		}},
		{"half a file", func() { writeTestFile(t, hostFiles.Cert, []byte("-----BEGIN CERT")) }},
		{"no file", func() { _ = os.Remove(hostFiles.Cert) }},
	} {
		was := host.Expires()
		bad.do()
		host.Reload(ctx)
		if host.Trouble() == "" || host.Expires() != was {
			t.Errorf("%s: trouble %q, expires %v, before %v", bad.what, host.Trouble(), host.Expires(), was)
		}
	}
	home.Replace(hostFiles, identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
	host.Reload(ctx)
	if host.Trouble() != "" {
		t.Errorf("good files again: %s", host.Trouble())
	}
	works("after all that")

	writeTestFile(t, nodeFiles.Revoked, home.Revoked(old))
	node.Reload(ctx)
	_ = dialed.SetReadDeadline(time.Now().Add(5 * time.Second))
	if _, err := dialed.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection of a revoked certificate: %v", err)
	}
	if _, _, err := identitytest.Connect(t, host, node, anyone, anyone); err != nil {
		t.Errorf("with the replacement certificate: %v", err)
	}
}

func TestOpenRefuses(t *testing.T) {
	home := identitytest.New(t, "house")
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	for _, c := range []struct {
		what string
		do   func(identity.Files)
		want string
	}{
		{"world-readable key", func(f identity.Files) { _ = os.Chmod(f.Key, 0o644) }, "chmod 600"},
		{"no CA", func(f identity.Files) { writeTestFile(t, f.CA, nil) }, "not a PEM file"},
		{"truncated CA", func(f identity.Files) {
			writeTestFile(t, f.CA, append(home.CertPEM()[:200:200], home.CertPEM()...))
		}, "truncated"},
		{"another kind", func(f identity.Files) {
			home.Replace(f, identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
		},
			"a host is needed"},
	} {
		f := home.Files(db1, hour)
		c.do(f)
		if _, err := identity.Open(f, identity.Host, nil); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

func TestSweepLeavesNothing(t *testing.T) {
	home := identitytest.New(t, "house")
	a, b := home.Keeper(identity.Host, "a"), home.Keeper(identity.Host, "b")
	dialed, called, err := identitytest.Connect(t, a, b, identity.Only(identity.Host), identity.Only(identity.Host))
	if err != nil {
		t.Fatal(err)
	}
	_ = dialed.Close()
	if _, err := called.Read(make([]byte, 1)); err == nil {
		t.Error("read data from a closed connection")
	} else if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a closed connection ends with %v", err)
	}
}

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"witness://house/node/n1":                                 "node n1",
		"witness://house/host/db1.example":                        "host db1.example",
		"witness://house/user/viewer/ann":                         "user ann (viewer)",
		"witness://house/user/admin/ann?label=team%3Da&label=x=b": "user ann (admin, team=a, x=b)",
		"witness://house/node/":                                   "",
		"witness://house/user/king/ann":                           "",
		"witness://house/user/ann":                                "",
		"witness://house/host/db1?label=a=b":                      "",
		"witness://house/user/admin/ann?role=x":                   "",
		"witness://house/user/admin/ann?label=a":                  "",
		"witness:///node/n1":                                      "",
		"witness://house:1/node/n1":                               "",
		"witness://me@house/node/n1":                              "",
		"witness://house/node/n1/x":                               "",
		"witness://house/node/n%2F1":                              "",
		"https://house/node/n1":                                   "",
		"witness://house/node/-n":                                 "",
	} {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		who, err := identity.Parse(u)
		if (err == nil) != (want != "") || err == nil && who.String() != want {
			t.Errorf("%s: %v, %v; want %q", text, who, err, want)
		}
	}
}

func TestTwoIdentities(t *testing.T) {
	one, _ := url.Parse("witness://house/node/n1")
	two, _ := url.Parse("witness://house/host/db1")
	mail, _ := url.Parse("mailto:x@y")
	for _, c := range []struct {
		names []*url.URL
		ok    bool
	}{{[]*url.URL{one, mail}, true}, {[]*url.URL{one, two}, false}, {[]*url.URL{one, one}, false}, {[]*url.URL{mail}, false}} {
		if who, err := identity.Of(&x509.Certificate{URIs: c.names}); (err == nil) != c.ok {
			t.Errorf("%v: %v, %v", c.names, who, err)
		}
	}
}

// During a CA rotation, Superseded reports the identities that have no certificate from the new CA yet.
func TestSuperseded(t *testing.T) {
	h := identitytest.New(t, "house")
	next, db1 := h.Successor(), identity.Identity{Kind: identity.Host, Name: "db1"}
	f := h.Files(db1, hour)
	k := identitytest.Open(t, f, identity.Host)
	for _, step := range []struct {
		what   string
		change func()
		want   bool
	}{
		{"one CA", func() {}, false},
		{"both are trusted", func() { identitytest.Trust(f, h, next) }, true},
		{"a certificate from the new CA", func() { next.Replace(f, db1, hour) }, false},
		{"only the new CA", func() { identitytest.Trust(f, next) }, false},
	} {
		step.change()
		k.Reload(t.Context())
		if k.Trouble() != "" || k.Superseded() != step.want {
			t.Errorf("%s: superseded %t, trouble %q", step.what, k.Superseded(), k.Trouble())
		}
	}
}

// A short-lived certificate must not cause a permanent expiry warning.
func TestRenewBy(t *testing.T) {
	h := identitytest.New(t, "house")
	const day = 24 * hour
	for _, tt := range []struct {
		who         identity.Identity
		valid, left time.Duration
	}{
		{identity.Identity{Kind: identity.Node, Name: "n1"}, 365 * day, 30 * day},
		{identity.Identity{Kind: identity.Node, Name: "n1"}, 4 * day, 8 * hour},
		{identity.Identity{Kind: identity.Host, Name: "db1"}, 365 * day, 7 * day},
		{identity.Identity{Kind: identity.Host, Name: "db1"}, 4 * day, 8 * hour},
		{identity.Identity{Kind: identity.Host, Name: "db1"}, 20 * day, 5 * day},
		{identity.Identity{Kind: identity.User, Name: "ann", Role: identity.Viewer}, 80 * day, 20 * day},
	} {
		k := identitytest.Open(t, h.Files(tt.who, tt.valid), tt.who.Kind)
		if left := k.Expires().Sub(k.RenewBy()).Round(hour); left != tt.left {
			t.Errorf("%v, lifetime %v: %v before expiry, want %v", tt.who, tt.valid, left, tt.left)
		}
	}
}

// Only a certificate in its own file is renewable, because renewal replaces the whole file.
func TestRenewableInPlace(t *testing.T) {
	f := identitytest.New(t, "house").Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
	renewable := func() bool {
		_, ok := identitytest.Open(t, f, identity.Host).Renewable()
		return ok
	}
	if !renewable() {
		t.Error("a certificate with a separate key file is not renewable")
	}
	var both []byte
	for _, path := range []string{f.Cert, f.Key} {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, raw...)
	}
	writeTestFile(t, f.Cert, both)
	if f.Key = f.Cert; renewable() {
		t.Error("a renewal would remove the key from the certificate's file")
	}
}
