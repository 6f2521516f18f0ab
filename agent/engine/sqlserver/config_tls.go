package sqlserver

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strings"
)

// RemoteConfig controls how an instance on another host is authenticated. The fields are those of [Config],
// except that Certificate defaults to Config.Certificate.
type RemoteConfig struct {
	Certificate            string   `yaml:"certificate"`
	ServerName             string   `yaml:"server_name"`
	Fingerprints           []string `yaml:"fingerprints"`
	TrustServerCertificate bool     `yaml:"trust_server_certificate"`
	ServerSPN              string   `yaml:"server_spn"`
}

// serverIdentity controls how a local or remote instance is authenticated.
type serverIdentity RemoteConfig

func (c Config) localIdentity() serverIdentity {
	return serverIdentity{
		Certificate: c.Certificate, ServerName: c.ServerName, Fingerprints: c.Fingerprints,
		TrustServerCertificate: c.TrustServerCertificate, ServerSPN: c.ServerSPN,
	}
}

// isExplicit reports whether the expected certificate is configured.
func (s serverIdentity) isExplicit() bool {
	return s.Certificate != "" || s.ServerName != "" || len(s.Fingerprints) > 0
}

// validate checks the keys, and puts prefix before their names in errors.
func (s serverIdentity) validate(prefix string) (errs []error) {
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(prefix+format, args...)) }
	if s.Certificate != "" && !filepath.IsAbs(s.Certificate) {
		addError("certificate (%q) must be an absolute path", s.Certificate)
	}
	for _, text := range s.Fingerprints {
		if _, ok := parseFingerprint(text); !ok {
			addError("fingerprints: %q is not a SHA-256 fingerprint of 64 hexadecimal digits (a Windows thumbprint is SHA-1); "+
				"openssl x509 -noout -fingerprint -sha256 prints it", text)
		}
	}
	if len(s.Fingerprints) > 0 && (s.Certificate != "" || s.ServerName != "") {
		addError("fingerprints replaces the checks of certificate and server_name: set one or the other")
	}
	if s.TrustServerCertificate && s.isExplicit() {
		addError("trust_server_certificate turns off the checks of certificate, server_name and fingerprints: " +
			"set one or the other")
	}
	return errs
}

// fingerprint is the SHA-256 hash of a certificate in DER form, in lower-case hexadecimal.
type fingerprint string

func fingerprintOf(der []byte) fingerprint {
	sum := sha256.Sum256(der)
	return fingerprint(hex.EncodeToString(sum[:]))
}

// parseFingerprint accepts either case, and colons or spaces between the digits.
func parseFingerprint(text string) (fingerprint, bool) {
	sum, err := hex.DecodeString(strings.NewReplacer(":", "", " ", "").Replace(text))
	if err != nil || len(sum) != sha256.Size {
		return "", false
	}
	return fingerprint(hex.EncodeToString(sum)), true
}
