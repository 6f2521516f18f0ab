package cli

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

func (o certFixture) wantAddresses(path string, want ...string) {
	o.t.Helper()
	chain, err := identity.Certificates(o.readFile(path))
	if err != nil {
		o.t.Fatal(err)
	}
	if got := authority.Addresses(chain[0]); !slices.Equal(got, want) {
		o.t.Errorf("%s is valid for %q, want %q", path, got, want)
	}
}

// TestNodeAddresses follows a node's addresses through every way to issue or renew its certificate.
func TestNodeAddresses(t *testing.T) {
	o := newCertFixture(t)
	o.mustInit("witness1.example n2=10.0.0.2 n3=[fd00::3]")
	o.wantAddresses("ca/etc/witness1/witnessd/tls/tls.crt", "witness1", "witness1.example")
	o.wantAddresses("ca/etc/n2/witnessd/tls/tls.crt", "n2", "10.0.0.2")
	o.wantAddresses("ca/etc/n3/witnessd/tls/tls.crt", "n3", "fd00::3")

	// A certificate without the address, as older releases issued them, gets it from the node's configuration.
	o.mustRun("node n2 --dir @ca --renew --address n2")
	o.wantAddresses("ca/nodes/n2/tls.crt", "n2")
	o.mustRun("node n2 --dir @ca --renew")
	o.wantAddresses("ca/nodes/n2/tls.crt", "n2", "10.0.0.2")

	o.mustRun("node n4 --dir @ca --address a.example --address 10.0.0.4")
	o.mustRun("node n4 --dir @ca --renew")
	o.wantAddresses("ca/nodes/n4/tls.crt", "n4", "a.example", "10.0.0.4")
	if out := o.mustRun("show @ca/nodes/n4/tls.crt"); !strings.Contains(out, "valid for n4, a.example, 10.0.0.4") {
		t.Errorf("certs show does not list the addresses:\n%s", out)
	}

	// The names in a request are the requester's claim, and are ignored.
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"n2"}}, key)
	if err != nil {
		t.Fatal(err)
	}
	o.writeFile("request.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request}))
	o.mustRun("node n4 --dir @ca --renew --request @request.pem --address b.example")
	o.wantAddresses("ca/nodes/n4/tls.crt", "n4", "b.example")

	o.mustFail("node n4 --dir @ca --renew --address *.example", "neither a DNS name nor an IP address")
	o.wantAddresses("ca/nodes/n4/tls.crt", "n4", "b.example")
}
