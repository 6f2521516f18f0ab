package identity

import "crypto/x509"

// ParseRevoked exposes the CRL parser to tests.
func ParseRevoked(raw []byte, signers []*x509.Certificate) (lists int, err error) {
	all, err := parseRevoked(raw, signers)
	return len(all), err
}
