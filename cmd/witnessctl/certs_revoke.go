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

func (c *certs) revoke() *cobra.Command {
	var serials []string
	cmd := &cobra.Command{
		Use: "revoke [FILE...]", Short: "revoke certificates",
		Long: `Add certificates to the revocation list. Then copy that list to every node and host, beside ca.crt (or where
tls.revoked says): connections with a revoked certificate are closed within seconds.

Name the certificates' files or, if you have no copy, their serial numbers with --serial. "witnessctl certs
show" prints the serial number of a file, and everything that revoked.crl contains. For hosts that enroll and
renew by themselves, "witnessctl events" has the numbers (CHANGE, calls Enroll and Renew).

Revoke all certificates of a stolen key that have not expired: --renew kept the former ones as tls-SERIAL.crt.
But first install a new key and certificate (--renew), because a primary whose only certificate is revoked
stops.`,
		Example: `  witnessctl certs revoke witness-ca/hosts/db1/tls-*.crt
  witnessctl certs revoke --serial 3f21c0...`,
		Args: cobra.ArbitraryArgs, // names of files
	}
	cmd.Flags().StringArrayVar(&serials, "serial", nil, "a certificate's serial `number`, hexadecimal (repeatable)")
	cmd.RunE = c.does(func(_ context.Context, args []string) error {
		if len(args)+len(serials) == 0 {
			return usagef("name the certificates' files, or their numbers with --serial")
		}
		a, err := c.open()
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
		path := c.path(fileRevoked)
		now := time.Now()
		next, err := textfile.ReadAtMost(path, maxRevocationListSize)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read the list of revoked certificates: %w", err)
		}
		if next, err = a.Revoke(next, now, list...); err != nil {
			return err
		}
		if next, err = a.RevokeSerials(next, now, numbers...); err != nil {
			return err
		}
		if err := replace(file{path, next, 0o644}); err != nil {
			return err
		}
		do := "copy it to every node and host, beside ca.crt (or where tls.revoked says)"
		if len(a.Others()) > 0 {
			do += ", with the other authority's list behind it"
		}
		m := made{Files: []string{path}, Revoked: c.named(list, numbers)}
		return c.wrote(m, do)
	})
	return cmd
}

// parseSerials reads serial numbers as programs print them: 3f:21:c0, 0x3F21C0, 3f21c0.
func parseSerials(all []string) ([]*big.Int, error) {
	var numbers []*big.Int
	for _, text := range all {
		digits := strings.TrimPrefix(strings.ToLower(strings.NewReplacer(":", "", " ", "").Replace(text)), "0x")
		n, ok := new(big.Int).SetString(digits, 16)
		if !ok || n.Sign() <= 0 {
			return nil, usagef("--serial %q is no hexadecimal number", text)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// revoked is a certificate that was revoked, for programs. Identity is empty where nobody here knows the number.
type revoked struct {
	Serial   string    `json:"serial"`
	Identity string    `json:"identity,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
}

// named says whose the certificates are, as far as the directory knows the numbers: a typing error reads like a thief.
func (c *certs) named(list []*x509.Certificate, numbers []*big.Int) []revoked {
	issued := c.issued()
	for _, n := range numbers {
		cert := issued[n.Text(16)]
		if cert == nil {
			cert = &x509.Certificate{SerialNumber: n}
		}
		list = append(list, cert)
	}
	all := make([]revoked, len(list))
	for i, cert := range list {
		all[i] = revoked{Serial: serialText(cert), Identity: ownerOf(cert), Expires: cert.NotAfter}
	}
	return all
}

func (r revoked) text(dir string) string {
	if r.Identity == "" {
		return "revoked " + r.Serial + ": NO certificate in " + dir + " has that number. Those of hosts that enrolled " +
			"themselves\nare in the events (witnessctl events); if it is not there either, look for a typing error"
	}
	return fmt.Sprintf("revoked %s, which was good until %s, serial %s", r.Identity, r.Expires.Format(time.DateOnly),
		r.Serial)
}

// issued are the certificates that lie in the authority's directory, by serial number. A file that cannot be read is
// of none.
func (c *certs) issued() map[string]*x509.Certificate {
	all := map[string]*x509.Certificate{}
	paths, _ := fs.Glob(os.DirFS(c.dir), "*/*/tls*.crt") // the pattern is good
	for _, name := range paths {
		if cert, err := readCert(c.path(filepath.FromSlash(name))); err == nil {
			all[serialText(cert)] = cert
		}
	}
	return all
}

// ownerOf is whose a certificate is; empty: it has no name that a witness knows.
func ownerOf(cert *x509.Certificate) string {
	who, err := identity.Of(cert)
	if err != nil {
		return ""
	}
	return who.URI().String()
}

// serialText is a certificate's serial number as this program prints and names it.
func serialText(cert *x509.Certificate) string { return fmt.Sprintf("%x", cert.SerialNumber) }

// maxRevocationListSize is the limit in bytes, enough for some hundred thousand certificates.
const maxRevocationListSize = 16 << 20
