package conf

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"testing"
)

func TestDecidesTLS(t *testing.T) {
	for options, want := range map[string]bool{
		"": false, "--ssl": false, "--ssl=ON": false, "--ssl-ca=/ca": false, "--ssl-cert=": false,
		"--ssl-cert=/c": true, "--ssl_key=/k": true, "--skip-ssl": true, "--disable-ssl": true, "--ssl=0": true,
		"--loose-ssl=OFF": true,
	} {
		if got := DecidesTLS(ParseOptions(options)); got != want {
			t.Errorf("%q: got %v, want %v", options, got, want)
		}
	}
}

func TestNamesHost(t *testing.T) {
	common := &x509.Certificate{Subject: pkix.Name{CommonName: "db1"}}
	full := &x509.Certificate{
		Subject: pkix.Name{CommonName: "db1"}, DNSNames: []string{"*.lan", "db2.lan", "*.example.com"},
		IPAddresses: []net.IP{net.ParseIP("192.0.2.1")},
	}
	for _, c := range []struct {
		certificate *x509.Certificate
		host        string
		want        bool
	}{
		{common, "DB1", true}, {common, "db2", false}, {full, "db1", false}, {full, "db1.lan", false},
		{full, "db2.lan", true}, {full, "db1.example.com", true}, {full, "192.0.2.1", true}, {full, "192.0.2.2", false},
	} {
		if got := NamesHost(c.certificate, c.host); got != c.want {
			t.Errorf("%s in %v: got %v, want %v", c.host, c.certificate.DNSNames, got, c.want)
		}
	}
}
