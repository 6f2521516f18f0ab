package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
)

func (c *certCommands) revokeCommand() *cobra.Command {
	var serials []string
	cmd := &cobra.Command{
		Use: "revoke [FILE...]", Short: "revoke certificates",
		Long: `Add certificates to the revocation list (CRL). Then copy the list to every node and host, next to ca.crt
or to the path in tls.revoked. Connections with a revoked certificate are closed within seconds.

Name the certificate files or, if you have no copy, their serial numbers with --serial. "witnessctl certs
show" prints the serial number of a file and the contents of revoked.crl. For hosts that enroll and renew
automatically, the numbers are in "witnessctl events" (CHANGE, calls Enroll and Renew).

If a key was stolen, revoke all its unexpired certificates; --renew saved the former ones as tls-SERIAL.crt.
Install a new key and certificate (--renew) first, because a primary stops when its only certificate is
revoked.`,
		Example: `  witnessctl certs revoke witness-ca/hosts/db1/tls-*.crt
  witnessctl certs revoke --serial 3f21c0...`,
		Args: cobra.ArbitraryArgs, // names of files
	}
	cmd.Flags().StringArrayVar(&serials, "serial", nil, "a certificate's serial `number`, hexadecimal (repeatable)")
	cmd.RunE = c.runE(func(_ context.Context, args []string) error {
		if len(args)+len(serials) == 0 {
			return usagef("name the certificates' files, or their numbers with --serial")
		}
		a, err := c.LoadCA()
		if err != nil {
			return err
		}
		var list []*x509.Certificate
		for _, path := range args {
			cert, err := readCert(path)
			if err != nil {
				return err
			}
			list = append(list, cert)
		}
		numbers, err := parseSerials(serials)
		if err != nil {
			return err
		}
		path := c.Path(CRLFile)
		now := time.Now()
		next, err := textfile.ReadAtMost(path, maxRevocationListSize)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read the revocation list: %w", err)
		}
		if next, err = a.Revoke(next, now, list...); err != nil {
			return err
		}
		if next, err = a.RevokeSerials(next, now, numbers...); err != nil {
			return err
		}
		if err := ReplaceFiles(File{path, next, 0o644}); err != nil {
			return err
		}
		do := "copy it to every node and host, next to ca.crt or to the path in tls.revoked"
		if len(a.Others()) > 0 {
			do += ", with the other CA's list appended"
		}
		m := CertsResult{Files: []string{path}, Revoked: c.describeRevoked(list, numbers)}
		return c.printWritten(m, do)
	})
	return cmd
}

// parseSerials parses serial numbers in their common forms: 3f:21:c0, 0x3F21C0, 3f21c0.
func parseSerials(all []string) ([]*big.Int, error) {
	var numbers []*big.Int
	for _, text := range all {
		digits := strings.TrimPrefix(strings.ToLower(strings.NewReplacer(":", "", " ", "").Replace(text)), "0x")
		n, ok := new(big.Int).SetString(digits, 16)
		if !ok || n.Sign() <= 0 {
			return nil, usagef("--serial %q is not a hexadecimal number", text)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// RevokedCertificate is one result of certs revoke. Identity is empty if the CA directory has no certificate with that
// serial number.
type RevokedCertificate struct {
	Serial   string    `json:"serial"`
	Identity string    `json:"identity,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
}

// describeRevoked looks up the owners of revoked certificates, so that the user notices a mistyped serial number.
func (c *certCommands) describeRevoked(list []*x509.Certificate, numbers []*big.Int) []RevokedCertificate {
	issued := c.issuedBySerial()
	for _, n := range numbers {
		cert := issued[n.Text(16)]
		if cert == nil {
			cert = &x509.Certificate{SerialNumber: n}
		}
		list = append(list, cert)
	}
	all := make([]RevokedCertificate, len(list))
	for i, cert := range list {
		all[i] = RevokedCertificate{Serial: serialText(cert), Identity: ownerOf(cert), Expires: cert.NotAfter}
	}
	return all
}

func (r RevokedCertificate) text(dir string) string {
	if r.Identity == "" {
		return "revoked " + r.Serial + ": NO certificate in " + dir + " has that number. For hosts that enrolled with a " +
			"token,\nsee witnessctl events; if it is not there either, check for a typo"
	}
	return fmt.Sprintf("revoked %s, which was valid until %s, serial %s", r.Identity, r.Expires.Format(time.DateOnly),
		r.Serial)
}

// issuedBySerial returns the certificates in the directory. Unreadable files are skipped.
func (c *certCommands) issuedBySerial() map[string]*x509.Certificate {
	all := map[string]*x509.Certificate{}
	paths, _ := fs.Glob(os.DirFS(c.dir), "*/*/tls*.crt") // the pattern is valid
	for _, name := range paths {
		if cert, err := readCert(c.Path(filepath.FromSlash(name))); err == nil {
			all[serialText(cert)] = cert
		}
	}
	return all
}

// ownerOf returns a certificate's witness:// identity, or "" if it has none.
func ownerOf(cert *x509.Certificate) string {
	who, err := identity.Of(cert)
	if err != nil {
		return ""
	}
	return who.URI().String()
}

// serialText formats a serial number for output and file names.
func serialText(cert *x509.Certificate) string { return fmt.Sprintf("%x", cert.SerialNumber) }

// maxRevocationListSize is the limit in bytes, enough for some hundred thousand certificates.
const maxRevocationListSize = 16 << 20
