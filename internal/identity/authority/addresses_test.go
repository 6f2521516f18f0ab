package authority_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

func TestParseAddress(t *testing.T) {
	for address, want := range map[string]string{
		"W1.Example.org.": "w1.example.org", "w_1:7401": "w_1", "10.0.0.1:7401": "10.0.0.1", "[fd00::3]": "fd00::3",
		"[FD00:0::3]:7401": "fd00::3", "fe80::1%eth0": "fe80::1", "::ffff:10.0.0.1": "10.0.0.1",
		"": "", ":7401": "", "0.0.0.0": "", "::": "", "*.example.org": "", "a..b": "", "a b": "", "-a": "",
		"büro": "", "https://w1": "", "10.0.0.0/8": "", strings.Repeat("a", 64): "", strings.Repeat("a.", 127) + "a": "",
	} {
		if got, err := authority.ParseAddress(address); got != want || (err == nil) != (want != "") {
			t.Errorf("ParseAddress(%q) = %q, %v; want %q", address, got, err, want)
		}
	}
}

func TestSignWithAddresses(t *testing.T) {
	ca, err := authority.New("house", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	key, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		kind            identity.Kind
		name            string
		addresses, want []string
		refused         bool
	}{
		{kind: identity.Node, name: "N1", want: []string{"n1"}},
		{kind: identity.Node, name: "n..1"},
		{identity.Node, "n1", []string{"10.0.0.1", "n1", "a.b", "10.0.0.1:1"}, []string{"n1", "a.b", "10.0.0.1"}, false},
		{kind: identity.Node, name: "n1", addresses: []string{"*.b"}, refused: true},
		{kind: identity.Host, name: "n1"},
		{kind: identity.Host, name: "db1", addresses: []string{"n1"}, refused: true},
	} {
		who := identity.Identity{Witness: "house", Kind: tt.kind, Name: tt.name}
		raw, err := ca.SignWithAddresses(key.Public(), who, tt.addresses, time.Now(), time.Hour)
		if (err != nil) != tt.refused {
			t.Errorf("%v with %q: error %v, want refused = %v", who, tt.addresses, err, tt.refused)
		}
		if err != nil {
			continue
		}
		certs, err := identity.Certificates(raw)
		if err != nil {
			t.Fatal(err)
		}
		if got := authority.Addresses(certs[0]); !slices.Equal(got, tt.want) {
			t.Errorf("%v with %q is valid for %q, want %q", who, tt.addresses, got, tt.want)
		}
	}
}
