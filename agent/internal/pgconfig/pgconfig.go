// Package pgconfig parses libpq connection strings into settings with which a connection reads no file. A caller that
// keeps the last result can then connect while the disk of its password file or certificates hangs.
//
// That does not hold for a client certificate whose key is encrypted, or that only the environment, a service file or
// the home directory provides.
package pgconfig

import (
	"crypto/tls"
	"crypto/x509"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// Parse is [pgconn.ParseConfig], but it also loads the client certificate. Otherwise pgconn would read its files during
// every handshake, where no timeout applies.
func Parse(conninfo string) (*pgconn.Config, error) {
	cfg, err := pgconn.ParseConfig(conninfo)
	if err != nil {
		return nil, err
	}
	if certificate, ok := loadCertificate(conninfo); ok {
		for _, c := range listTLSConfigs(cfg) {
			c.Certificates = []tls.Certificate{certificate}
		}
	}
	return cfg, nil
}

// ClientCertificate returns the certificate that [Parse] has loaded, or nil.
func ClientCertificate(cfg *pgconn.Config) *x509.Certificate {
	for _, c := range listTLSConfigs(cfg) {
		if len(c.Certificates) > 0 {
			return c.Certificates[0].Leaf
		}
	}
	return nil
}

// fileKey matches the keys of the certificate's files, among keywords and values or in a URL.
var fileKey = regexp.MustCompile(`(^|[\s?&])(sslcert|sslkey)\s*=`)

// loadCertificate loads the files that conninfo names. pgconn does not export their names, but it returns every key
// that it does not know as a runtime parameter, so they are parsed under other keys.
func loadCertificate(conninfo string) (certificate tls.Certificate, ok bool) {
	if !fileKey.MatchString(conninfo) {
		return certificate, false
	}
	renamed, err := pgconn.ParseConfig(fileKey.ReplaceAllString(conninfo, "${1}file_$2="))
	if err != nil {
		return certificate, false
	}
	certificate, err = tls.LoadX509KeyPair(renamed.RuntimeParams["file_sslcert"], renamed.RuntimeParams["file_sslkey"])
	return certificate, err == nil
}

func listTLSConfigs(cfg *pgconn.Config) []*tls.Config {
	configs := []*tls.Config{cfg.TLSConfig}
	for _, fallback := range cfg.Fallbacks {
		configs = append(configs, fallback.TLSConfig)
	}
	return slices.DeleteFunc(configs, func(c *tls.Config) bool { return c == nil })
}
