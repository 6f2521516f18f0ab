package sqlservertest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"time"
)

// serverTLS returns the TLS configuration for one run of the instance; nil disables encryption.
func (o Options) serverTLS() (*tls.Config, error) {
	if o.NoTLS {
		return nil, nil //nolint:nilnil // the TDS server takes nil for no encryption
	}
	if o.TLS != nil {
		return o.TLS, nil
	}
	certificate, err := fallbackCertificate()
	if err != nil {
		return nil, fmt.Errorf("make the certificate of %s: %w", o.Name, err)
	}
	return &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}, nil
}

// fallbackCertificate creates a certificate like the one that SQL Server makes at every start when none is installed:
// self-signed, named SSL_Self_Signed_Fallback, without alternative names. Its serial number is negative, as users of
// Microsoft's containers report. The key is ECDSA where SQL Server's is RSA, which would slow every start of every
// test.
func fallbackCertificate() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	serial := []byte("\x7f" + rand.Text()[:15])
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial), Subject: pkix.Name{CommonName: "SSL_Self_Signed_Fallback"},
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2060, 1, 1, 0, 0, 0, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	// Package x509 writes no negative serial number, so the sign bit is set afterwards. That spoils the certificate's
	// signature on itself, which TLS clients do not check.
	der[bytes.Index(der, serial)] = 0x80
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}
