package authority

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
)

// maxSerial is the maximum length of a serial number, in bits (RFC 5280).
const maxSerial = 160

// Revoke adds certificates to a CRL, or creates one if the list is empty. It refuses the CA's own certificate,
// because revoking that would invalidate all others.
func (a *Authority) Revoke(list []byte, now time.Time, certs ...*x509.Certificate) ([]byte, error) {
	var serials []*big.Int
	for _, c := range certs {
		if c.IsCA {
			return nil, fmt.Errorf("revoke certificate %x: it is a CA certificate: remove it from every CA file instead",
				c.SerialNumber)
		}
		if err := c.CheckSignatureFrom(a.cert); err != nil {
			return nil, fmt.Errorf("revoke certificate %x: it was issued by another CA: %w", c.SerialNumber, err)
		}
		serials = append(serials, c.SerialNumber)
	}
	return a.RevokeSerials(list, now, serials...)
}

// RevokeSerials is like Revoke, for certificates of which only the serial number is known.
func (a *Authority) RevokeSerials(list []byte, now time.Time, serials ...*big.Int) ([]byte, error) {
	next := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: a.cert.NotAfter}
	if len(bytes.TrimSpace(list)) > 0 {
		old, err := a.readRevoked(list)
		if err != nil {
			return nil, fmt.Errorf("read the list of revoked certificates: %w", err)
		}
		if old.Number != nil {
			next.Number.Add(old.Number, next.Number)
		}
		next.RevokedCertificateEntries = old.RevokedCertificateEntries
	}
	there := map[string]bool{}
	for _, e := range next.RevokedCertificateEntries {
		there[e.SerialNumber.String()] = true
	}
	for _, serial := range serials {
		switch {
		case serial.Sign() <= 0 || serial.BitLen() > maxSerial:
			return nil, fmt.Errorf("revoke certificate %x: no certificate has such a serial number", serial)
		case serial.Cmp(a.cert.SerialNumber) == 0:
			return nil, fmt.Errorf("revoke certificate %x: it is this CA's own: remove it from every CA file instead", serial)
		case !there[serial.String()]:
			there[serial.String()] = true
			next.RevokedCertificateEntries = append(next.RevokedCertificateEntries,
				x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now})
		}
	}
	raw, err := x509.CreateRevocationList(rand.Reader, next, a.cert, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign the list of revoked certificates: %w", err)
	}
	return encodePEM(blockRevoked, raw), nil
}

// readRevoked parses this CA's CRL. It rejects a second CRL in the input, which the next update would drop.
func (a *Authority) readRevoked(list []byte) (*x509.RevocationList, error) {
	block, rest := pem.Decode(configfile.Decode(list))
	if block == nil || block.Type != blockRevoked {
		return nil, errors.New("it is not a PEM block of type " + blockRevoked)
	}
	if len(bytes.TrimSpace(rest)) > 0 {
		return nil, errors.New("something follows the list: keep this CA's list in a separate file")
	}
	old, err := x509.ParseRevocationList(block.Bytes)
	if err != nil {
		return nil, err
	}
	if err := old.CheckSignatureFrom(a.cert); err != nil {
		return nil, fmt.Errorf("it was issued by another CA: %w", err)
	}
	return old, nil
}
