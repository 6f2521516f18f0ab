package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"strings"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// maxRevocationListSize is the limit in bytes, enough for some hundred thousand certificates.
const maxRevocationListSize = 16 << 20

// Revoke adds certificates to the revocation list, by file or by serial number. rotating reports whether another CA is
// trusted too, whose list must be distributed with this one.
func (d Dir) Revoke(files, serials []string) (m output.CertsResult, rotating bool, err error) {
	a, err := d.LoadCA()
	if err != nil {
		return m, false, err
	}
	var list []*x509.Certificate
	for _, path := range files {
		cert, err := readCert(path)
		if err != nil {
			return m, false, err
		}
		list = append(list, cert)
	}
	numbers, err := parseSerials(serials)
	if err != nil {
		return m, false, err
	}
	path := d.Path(CRLFile)
	now := clock.Now()
	next, err := configfile.ReadAtMost(path, maxRevocationListSize)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return m, false, fmt.Errorf("read the revocation list: %w", err)
	}
	if next, err = a.Revoke(next, now, list...); err != nil {
		return m, false, err
	}
	if next, err = a.RevokeSerials(next, now, numbers...); err != nil {
		return m, false, err
	}
	if err := ReplaceFiles(File{path, next, 0o644}); err != nil {
		return m, false, err
	}
	m = output.CertsResult{Files: []string{path}, Revoked: d.describeRevoked(list, numbers)}
	return m, len(a.Others()) > 0, nil
}

// parseSerials parses serial numbers in their common forms: 3f:21:c0, 0x3F21C0, 3f21c0.
func parseSerials(all []string) ([]*big.Int, error) {
	var numbers []*big.Int
	for _, text := range all {
		digits := strings.TrimPrefix(strings.ToLower(strings.NewReplacer(":", "", " ", "").Replace(text)), "0x")
		n, ok := new(big.Int).SetString(digits, 16)
		if !ok || n.Sign() <= 0 {
			return nil, cmdline.UsageErrorf("--serial %q is not a hexadecimal number", text)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// describeRevoked looks up the owners of revoked certificates, so that the user notices a mistyped serial number.
func (d Dir) describeRevoked(list []*x509.Certificate, numbers []*big.Int) []output.RevokedCertificate {
	issued := d.issuedBySerial()
	for _, n := range numbers {
		cert := issued[n.Text(16)]
		if cert == nil {
			cert = &x509.Certificate{SerialNumber: n}
		}
		list = append(list, cert)
	}
	all := make([]output.RevokedCertificate, len(list))
	for i, cert := range list {
		all[i] = output.RevokedCertificate{Serial: serialText(cert), Identity: ownerOf(cert), Expires: cert.NotAfter}
	}
	return all
}
