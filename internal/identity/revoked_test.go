package identity_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// handshakeResult returns the error of a handshake between a host and a node, or "" on success.
func handshakeResult(t *testing.T, host, node *identity.Keeper) string {
	t.Helper()
	if _, _, err := identitytest.Connect(t, host, node, identity.Only(identity.Node), identity.Only(identity.Host)); err != nil {
		return err.Error()
	}
	return ""
}

// TestBadLists: a broken CRL undoes no revocation and blocks no new certificate. It is reported, also at startup.
func TestBadLists(t *testing.T) {
	home, stranger := identitytest.New(t, "house"), identitytest.New(t, "house")
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	n1 := identity.Identity{Kind: identity.Node, Name: "n1"}
	stolen := home.Files(db1, hour)
	list := home.Revoked(stolen.Cert)
	spoilt := slices.Clone(list)
	spoilt[len(spoilt)/2] ^= 1 // within the signature or the signed data
	for _, c := range []struct {
		what, want string
		do         func(path string)
	}{
		{"empty", "not a PEM file", func(path string) { writeTestFile(t, path, nil) }},
		{"an HTML page", "not a PEM file", func(path string) { writeTestFile(t, path, []byte("<html>404</html>")) }},
		{"cut", "truncated", func(path string) { writeTestFile(t, path, list[:len(list)/2]) }},
		{"truncated, followed by another", "truncated", func(path string) {
			writeTestFile(t, path, append(list[:len(list)/2:len(list)/2], stranger.Revoked()...))
		}},
		{"changed", "", func(path string) { writeTestFile(t, path, spoilt) }},
		{"certificates", "X509 CRL", func(path string) { writeTestFile(t, path, home.CertPEM()) }},
		{"gone", "no such file", func(path string) { _ = os.Remove(path) }},
	} {
		t.Run(c.what, func(t *testing.T) {
			f := home.Files(n1, hour)
			writeTestFile(t, f.Revoked, list)
			node := identitytest.Open(t, f, identity.Node)
			c.do(f.Revoked)
			home.Replace(f, n1, 2*hour)
			before := node.Expires()
			for range 2 { // the second reload must preserve what the first kept
				node.Reload(t.Context())
			}
			if !node.Expires().After(before) {
				t.Error("the new certificate was not loaded")
			}
			if !strings.Contains(node.Trouble(), c.want) || !strings.Contains(node.Trouble(), "previous list remains in use") {
				t.Errorf("trouble %q, want %q", node.Trouble(), c.want)
			}
			if got := handshakeResult(t, identitytest.Open(t, stolen, identity.Host), node); !strings.Contains(got, "revoked") {
				t.Errorf("the revoked certificate: %q", got)
			}
			if again := identitytest.Open(t, f, identity.Node); !strings.Contains(again.Trouble(), "LET IN") {
				t.Errorf("trouble at startup: %q", again.Trouble())
			}
			writeTestFile(t, f.Revoked, list)
			if node.Reload(t.Context()); node.Trouble() != "" {
				t.Errorf("trouble with a good list: %s", node.Trouble())
			}
		})
	}
}

// A CRL loaded just after a certificate was verified applies to that connection too.
func TestRevokedInHandshake(t *testing.T) {
	home := identitytest.New(t, "house")
	f := home.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
	node := identitytest.Open(t, f, identity.Node)
	stolen := home.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
	_, _, err := identitytest.Connect(t, identitytest.Open(t, stolen, identity.Host), node, identity.Only(identity.Node),
		func(identity.Identity) error {
			writeTestFile(t, f.Revoked, home.Revoked(stolen.Cert))
			node.Reload(t.Context())
			return nil
		})
	if err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("handshake returned %v", err)
	}
}

// During a CA rotation, each CA's revocations apply as long as it is trusted. Afterwards the old CA's CRL causes
// no warning.
func TestCRLsDuringRotation(t *testing.T) {
	old, home := identitytest.New(t, "house"), identitytest.New(t, "house")
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	stolen := old.Files(db1, hour)
	identitytest.Trust(stolen, old, home)
	thief := identitytest.Open(t, stolen, identity.Host)
	f := home.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
	identitytest.Trust(f, old, home)
	writeTestFile(t, f.Revoked, old.Revoked(stolen.Cert))
	node := identitytest.Open(t, f, identity.Node)
	check := func(step, trouble, refusal string) {
		t.Helper()
		node.Reload(t.Context())
		if got := node.Trouble(); !strings.Contains(got, trouble) || trouble == "" && got != "" {
			t.Errorf("%s: trouble %q, want %q", step, got, trouble)
		}
		if got := handshakeResult(t, thief, node); !strings.Contains(got, refusal) {
			t.Errorf("%s: %q, want %q", step, got, refusal)
		}
	}
	check("the old CA's CRL", "", "revoked")
	writeTestFile(t, f.Revoked, home.Revoked())
	check("replaced by the new CA's CRL", "is still trusted", "revoked")
	writeTestFile(t, f.Revoked, append(home.Revoked(), old.Revoked(stolen.Cert)...))
	check("both", "", "revoked")
	identitytest.Trust(f, home)
	check("the old CA is no longer trusted, but its CRL remains", "", "unknown authority")
	writeTestFile(t, f.Revoked, old.Revoked(stolen.Cert))
	node = identitytest.Open(t, f, identity.Node)
	check("the same at startup", "", "unknown authority")
}

// testCA is a CA in a corporate-style hierarchy with intermediates.
type testCA struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// sign issues a certificate from b, or a self-signed one.
func (b *testCA) sign(t *testing.T, template *x509.Certificate) *testCA {
	t.Helper()
	key, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if b == nil {
		b = &testCA{template, key}
	}
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		t.Fatal(err)
	}
	template.SerialNumber, template.BasicConstraintsValid = serial, true
	template.NotBefore, template.NotAfter = time.Now().Add(-hour), time.Now().Add(hour)
	raw, err := x509.CreateCertificate(rand.Reader, template, b.cert, key.Public(), b.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return &testCA{cert, key}
}

func caTemplate(name string) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
}

// writeFiles writes the files of an identity issued by b, which root has issued.
func (b *testCA) writeFiles(t *testing.T, root *testCA, text string) (identity.Files, *testCA) {
	t.Helper()
	u, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	leaf := b.sign(t, &x509.Certificate{URIs: []*url.URL{u}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}})
	dir := t.TempDir()
	f := identity.Files{Cert: dir + "/tls.crt", Key: dir + "/tls.key", CA: dir + "/ca.crt", Revoked: dir + "/revoked.crl"}
	key, err := authority.KeyPEM(leaf.key)
	if err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, f.Key, key)
	writeTestFile(t, f.Cert, slices.Concat(certPEM(leaf), certPEM(b)))
	writeTestFile(t, f.CA, certPEM(root))
	writeTestFile(t, f.Revoked, b.revoke(t))
	return f, leaf
}

func certPEM(b *testCA) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: b.cert.Raw})
}

func (b *testCA) revoke(t *testing.T, of ...*testCA) []byte {
	t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(hour)}
	for _, o := range of {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: o.cert.SerialNumber, RevocationTime: time.Now()})
	}
	raw, err := x509.CreateRevocationList(rand.Reader, list, b.cert, b.key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: raw})
}

// The CRL of an intermediate CA applies, both for the local and for a peer's intermediate.
func TestIntermediateLists(t *testing.T) {
	root := (*testCA)(nil).sign(t, caTemplate("root"))
	ours, theirs := root.sign(t, caTemplate("ours")), root.sign(t, caTemplate("theirs"))
	f, _ := ours.writeFiles(t, root, "witness://house/node/n1")
	for _, issuer := range []*testCA{ours, theirs} {
		hostFiles, leaf := issuer.writeFiles(t, root, "witness://house/host/db1")
		host := identitytest.Open(t, hostFiles, identity.Host)
		writeTestFile(t, f.Revoked, slices.Concat(ours.revoke(t), theirs.revoke(t)))
		node := identitytest.Open(t, f, identity.Node)
		if got := handshakeResult(t, host, node); got != "" || node.Trouble() != "" {
			t.Errorf("%s: %s; trouble %q", issuer.cert.Subject, got, node.Trouble())
		}
		writeTestFile(t, f.Revoked, slices.Concat(ours.revoke(t, leaf), theirs.revoke(t, leaf)))
		node.Reload(t.Context())
		if got := handshakeResult(t, host, node); !strings.Contains(got, "revoked") || node.Trouble() != "" {
			t.Errorf("%s, revoked: %s; trouble %q", issuer.cert.Subject, got, node.Trouble())
		}
	}
	// Another CA's CRL does not revoke our certificate with the same serial number.
	hostFiles, leaf := ours.writeFiles(t, root, "witness://house/host/db1")
	writeTestFile(t, f.Revoked, slices.Concat(ours.revoke(t), theirs.revoke(t, leaf)))
	if got := handshakeResult(t, identitytest.Open(t, hostFiles, identity.Host), identitytest.Open(t, f, identity.Node)); got != "" {
		t.Errorf("revoked by another CA: %s", got)
	}
}

// TestOwnDates: a peer refused for its certificate's dates or its clock logs the reason. A certificate that is
// not yet valid does not replace a valid one.
func TestOwnDates(t *testing.T) {
	home := identitytest.New(t, "house")
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	node := home.Keeper(identity.Node, "n1")
	for _, c := range []struct {
		what  string
		begin time.Duration
		want  string // empty: valid
	}{
		{"good", 0, ""},
		{"expired", -2 * hour, "of host db1 expired on "},
		{"not yet valid", hour, "of host db1 is not valid before "},
		{"by a clock that is 9 minutes behind", 9 * time.Minute, ""}, // the CA backdates by 5 of them
	} {
		host := identitytest.Open(t, home.At(time.Now().Add(c.begin)).Files(db1, hour), identity.Host)
		own := host.OutOfDate()
		if (own == nil) != (c.want == "") || own != nil && !strings.Contains(own.Error(), c.want) {
			t.Errorf("%s: %v", c.what, own)
		}
		dialed, _, err := identitytest.Connect(t, host, node, identity.Only(identity.Node), identity.Only(identity.Host))
		if (err == nil) != (c.want == "") {
			t.Errorf("%s: %v", c.what, err)
		}
		if c.want == "" || dialed == nil {
			continue
		}
		if _, err := dialed.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: the host reads %v", c.what, err)
		}
	}
	f := home.Files(db1, hour)
	host := identitytest.Open(t, f, identity.Host)
	good := host.Expires()
	home.At(time.Now().Add(hour)).Replace(f, db1, 5*hour)
	host.Reload(t.Context())
	if host.Expires() != good || !strings.Contains(host.Trouble(), "is not valid before") {
		t.Errorf("a certificate that is not yet valid was loaded; trouble %q", host.Trouble())
	}
}

// A CRL next to ca.crt applies without configuration, and its disappearance is reported.
func TestDefaultCRLPath(t *testing.T) {
	home := identitytest.New(t, "house")
	stolen := home.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
	f := home.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, hour)
	there := f.Revoked
	f.Revoked = ""
	if err := os.Remove(there); err != nil {
		t.Fatal(err)
	}
	node, host := identitytest.Open(t, f, identity.Node), identitytest.Open(t, stolen, identity.Host)
	if why := handshakeResult(t, host, node); why != "" || node.Trouble() != "" {
		t.Fatalf("without a list: %s; trouble %q", why, node.Trouble())
	}
	writeTestFile(t, there, home.Revoked(stolen.Cert))
	node.Reload(t.Context())
	if handshakeResult(t, host, node) == "" {
		t.Error("a revoked host was accepted")
	}
	if err := os.Remove(there); err != nil {
		t.Fatal(err)
	}
	node.Reload(t.Context())
	if handshakeResult(t, host, node) == "" || node.Trouble() == "" {
		t.Errorf("without the CRL, a revoked host was accepted or no warning was given: %q", node.Trouble())
	}
}
