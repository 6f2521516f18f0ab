package pgconf

import (
	"crypto/tls"
	"crypto/x509"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// This file parses libpq connection strings into settings with which a connection reads no file. With a
// [ConnStringCache], a caller can then connect while the disk of its password file or certificates hangs or fails.
//
// That does not hold for a client certificate whose key is encrypted, or that only the environment, a service file or
// the home directory provides.

// ParseConnString is [pgconn.ParseConfig], but it also loads the client certificate. Otherwise pgconn would read its
// files during every handshake, where no timeout applies.
func ParseConnString(conninfo string) (*pgconn.Config, error) {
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

// ClientCertificate returns the certificate that [ParseConnString] has loaded, or nil.
func ClientCertificate(cfg *pgconn.Config) *x509.Certificate {
	for _, c := range listTLSConfigs(cfg) {
		if len(c.Certificates) > 0 {
			return c.Certificates[0].Leaf
		}
	}
	return nil
}

// loadCertificate loads the files that conninfo names.
func loadCertificate(conninfo string) (certificate tls.Certificate, ok bool) {
	if !strings.Contains(conninfo, "sslcert") {
		return certificate, false
	}
	files := findFiles(conninfo)
	certificate, err := tls.LoadX509KeyPair(files["sslcert"], files["sslkey"])
	return certificate, err == nil
}

// fileKey matches the keys of files, among keywords and values or in a URL.
var fileKey = regexp.MustCompile(`(^|[\s?&])(sslcert|sslkey|passfile)\s*=`)

// findFiles returns the files that conninfo names, by key. pgconn does not export their names, but it returns every key
// that it does not know as a runtime parameter, so they are parsed under other keys.
func findFiles(conninfo string) map[string]string {
	renamed, err := pgconn.ParseConfig(fileKey.ReplaceAllString(conninfo, "${1}file_$2="))
	if err != nil {
		return nil
	}
	files := map[string]string{}
	for key, name := range renamed.RuntimeParams {
		if key, ok := strings.CutPrefix(key, "file_"); ok {
			files[key] = name
		}
	}
	return files
}

func listTLSConfigs(cfg *pgconn.Config) []*tls.Config {
	configs := []*tls.Config{cfg.TLSConfig}
	for _, fallback := range cfg.Fallbacks {
		configs = append(configs, fallback.TLSConfig)
	}
	return slices.DeleteFunc(configs, func(c *tls.Config) bool { return c == nil })
}
