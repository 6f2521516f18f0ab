package identity_test

import (
	"crypto/rand"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

const day = 24 * hour

// withLifetime reissues b's certificate with the same key, a start ten years ago, and another expiry.
func (b *testCA) withLifetime(t *testing.T, issuer *testCA, left time.Duration) *testCA {
	t.Helper()
	template := *b.cert
	template.NotBefore, template.NotAfter = time.Now().AddDate(-10, 0, 0), time.Now().Add(left)
	raw, err := x509.CreateCertificate(rand.Reader, &template, issuer.cert, b.key.Public(), issuer.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return &testCA{cert, b.key}
}

func joinPEM(all ...*testCA) (raw []byte) {
	for _, b := range all {
		raw = slices.Concat(raw, certPEM(b))
	}
	return raw
}

func TestCAExpiry(t *testing.T) {
	root, other := (*testCA)(nil).sign(t, caTemplate("root")), (*testCA)(nil).sign(t, caTemplate("other"))
	middle := root.sign(t, caTemplate("middle"))
	rootFor := func(left time.Duration) *testCA { return root.withLifetime(t, root, left) }
	middleFor := func(left time.Duration) *testCA { return middle.withLifetime(t, root, left) }
	const long = 1000 * day
	for name, c := range map[string]struct {
		chain, trusted []*testCA
		want           []string
	}{
		"nothing expires soon": {[]*testCA{middleFor(long)}, []*testCA{rootFor(long)}, nil},
		"root": {[]*testCA{middleFor(long)}, []*testCA{rootFor(80 * day)},
			[]string{`the root CA certificate "root" in `, "ca.crt expires on", "every node, host and user"}},
		"intermediate": {[]*testCA{middleFor(day)}, []*testCA{rootFor(long)},
			[]string{`the intermediate CA certificate "middle" in `, "tls.crt expires on", "renewed intermediate"}},
		"trusted intermediate": {nil, []*testCA{middleFor(day)}, []string{`"middle"`, "ca.crt expires on"}},
		"expired":              {[]*testCA{middleFor(long)}, []*testCA{rootFor(-day)}, []string{"ca.crt expired on"}},
		"own root not trusted": {[]*testCA{middleFor(day)}, []*testCA{other}, []string{`"middle"`}},
		"renewed beside old":   {[]*testCA{middleFor(long)}, []*testCA{rootFor(day), rootFor(long)}, nil},
		"old root in own file": {[]*testCA{middleFor(long), rootFor(day)}, []*testCA{rootFor(long)}, nil},
		"unused root":          {[]*testCA{middleFor(long)}, []*testCA{other, rootFor(long)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f, leaf := middle.writeFiles(t, root, "witness://house/host/db1")
			writeTestFile(t, f.Cert, joinPEM(append([]*testCA{leaf}, c.chain...)...))
			writeTestFile(t, f.CA, joinPEM(c.trusted...))
			k := identitytest.Open(t, f, identity.Host)
			got := k.CAWarning()
			if (got == "") != (c.want == nil) ||
				slices.ContainsFunc(c.want, func(part string) bool { return !strings.Contains(got, part) }) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if err := k.OutOfDate(); (err != nil) != (name == "expired") {
				t.Errorf("out of date: %v", err)
			}
		})
	}
}

// A node's own chain is fine, but its copy of the hosts' root is expiring.
func TestCAExpiryOfPeers(t *testing.T) {
	var files []identity.Files
	var roots []*testCA
	for _, who := range []string{"node/n1", "host/db1"} {
		root := (*testCA)(nil).sign(t, caTemplate("root of "+who))
		root = root.withLifetime(t, root, 1000*day)
		f, _ := root.sign(t, caTemplate("middle")).withLifetime(t, root, 1000*day).writeFiles(t, root, "witness://house/"+who)
		files, roots = append(files, f), append(roots, root)
	}
	writeTestFile(t, files[0].CA, joinPEM(roots[0], roots[1].withLifetime(t, roots[1], day)))
	writeTestFile(t, files[1].CA, joinPEM(roots...))
	node, host := identitytest.Open(t, files[0], identity.Node), identitytest.Open(t, files[1], identity.Host)
	anyone := identity.Only(identity.Node, identity.Host)
	if _, _, err := identitytest.Connect(t, host, node, anyone, anyone); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		left time.Duration
		warn bool
	}{{day, true}, {2 * day, true}, {1000 * day, false}} {
		if step.left != day {
			writeTestFile(t, files[0].CA, joinPEM(roots[0], roots[1].withLifetime(t, roots[1], step.left)))
			node.Reload(t.Context())
		}
		if got := node.CAWarning(); strings.Contains(got, "root of host/db1") != step.warn || host.CAWarning() != "" {
			t.Errorf("with %v left: node %q, host %q", step.left, got, host.CAWarning())
		}
	}
}
