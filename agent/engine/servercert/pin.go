package servercert

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// ErrMismatch is the error of a handshake with a server whose certificate is not the pinned one.
var ErrMismatch = errors.New("the server's certificate is not the one that its agent sent")

const certificateBlock = "CERTIFICATE"

// Parse returns the certificates in a PEM text, and ignores keys and other blocks. It fails if there is none.
func Parse(text []byte) ([]*x509.Certificate, error) {
	var certificates []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificateBlock {
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("read a certificate: %w", err)
		}
		certificates = append(certificates, certificate)
	}
	if len(certificates) == 0 {
		return nil, errors.New("no certificate found")
	}
	return certificates, nil
}

// Encode returns certificates as PEM. Send a file's content only after Parse and Encode: it may include the key.
func Encode(certificates ...*x509.Certificate) []byte {
	var text []byte
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: c.Raw})...)
	}
	return text
}

// trustLast returns a block that makes OpenSSL accept a chain that ends in an intermediate CA. Without an explicit
// trust setting, it insists on a self-signed root.
func trustLast(chain []*x509.Certificate) []byte {
	const forServers = "\x30\x0c\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01" // SEQUENCE {SEQUENCE {serverAuth}}
	last := chain[len(chain)-1]
	if !last.IsCA || bytes.Equal(last.RawSubject, last.RawIssuer) {
		return nil
	}
	return pem.EncodeToMemory(&pem.Block{Type: "TRUSTED CERTIFICATE", Bytes: slices.Concat(last.Raw, []byte(forServers))})
}

// PinningConfig returns a client's configuration that accepts only a server whose own certificate is among the pinned
// ones. Any other handshake fails with [ErrMismatch].
func PinningConfig(pinned []byte) (*tls.Config, error) {
	certificates, err := Parse(pinned)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		InsecureSkipVerify: true, // VerifyConnection replaces the checks of chain and name.
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !slices.ContainsFunc(certificates, s.PeerCertificates[0].Equal) {
				return ErrMismatch
			}
			return nil
		},
	}, nil
}
