package conf

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/configfile"
)

// DecidesTLS reports whether the administrator's options give the server a certificate, or turn TLS off.
func DecidesTLS(options map[string]string) bool {
	if options["ssl_cert"] != "" || options["ssl_key"] != "" {
		return true
	}
	_, skipped := options["skip_ssl"]
	_, disabled := options["disable_ssl"]
	return skipped || disabled || slices.Contains([]string{"0", "off", "false"}, strings.ToLower(options["ssl"]))
}

// NamesHost reports whether MariaDB accepts a certificate for a host name or address. Unlike Go, it falls back to the
// common name, and takes no wildcard for a top-level domain.
func NamesHost(c *x509.Certificate, host string) bool {
	isHost := func(name string) bool { return strings.EqualFold(name, host) }
	if len(c.DNSNames) == 0 && isHost(c.Subject.CommonName) {
		return true
	}
	if strings.Count(host, ".") == 1 && !strings.Contains(host, ":") {
		return slices.ContainsFunc(c.DNSNames, isHost)
	}
	return c.VerifyHostname(host) == nil
}

// ClientTLS returns the TLS configuration for t, or nil if it is not set. The caller sets the server name.
func ClientTLS(t TLS) (*tls.Config, error) {
	if t.CA == "" {
		return nil, nil
	}
	text, err := configfile.ReadRaw(t.CA)
	if err != nil {
		return nil, fmt.Errorf("replication_tls.ca: %w", err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	if !config.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("replication_tls.ca: no certificate found in %s", t.CA)
	}
	if t.Cert != "" {
		own, err := tls.LoadX509KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("replication_tls: %w", err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config, nil
}
