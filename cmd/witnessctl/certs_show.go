package main

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

// CertsResult is the output of the certs commands that write files.
type CertsResult struct {
	Identity string               `json:"identity,omitempty"`
	Serial   string               `json:"serial,omitempty"`
	Files    []string             `json:"files"`
	Expires  time.Time            `json:"expires,omitzero"`
	Revoked  []RevokedCertificate `json:"revoked,omitempty"`
	// Addresses are the DNS names and IP addresses for which a node's certificate is valid.
	Addresses []string `json:"addresses,omitempty"`

	authorities int    // that ca.crt names
	former      string // what to do about the certificate that was replaced
}

// Certificate is an element of the output of certs show: a certificate, or an entry of a revocation list.
type Certificate struct {
	File     string    `json:"file"`
	Identity string    `json:"identity"`
	Serial   string    `json:"serial"`
	From     time.Time `json:"from,omitzero"`
	Expires  time.Time `json:"expires,omitzero"`
	Issuer   string    `json:"issuer"`
	// Authority is the key id of the issuing CA, or for a CA its own. It distinguishes two CAs with the same name.
	Authority string    `json:"authority,omitempty"`
	Revoked   time.Time `json:"revoked,omitzero"`
	Trouble   string    `json:"trouble,omitempty"`
	Addresses []string  `json:"addresses,omitempty"`
}

func (c *certCommands) showCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show FILE...", Short: "show the owner, expiry and revocation of certificates",
		Long: `Show the owner, expiry and issuing CA of every certificate in the files. Two CAs may have the same name,
so the CA column shows the first digits of the key id. A certificate is shown as revoked if it is listed in
revoked.crl, in the CA directory or next to the certificate. For a revocation list, the command shows serial
numbers and dates, and the owners that the CA directory knows.`,
		Example: `  witnessctl certs show witness-ca/*/*/tls.crt
  witnessctl certs show witness-ca/ca.crt witness-ca/revoked.crl`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.RunE = c.runE(func(_ context.Context, args []string) error {
		all := []Certificate{}
		for _, path := range args {
			list, err := c.inspectFile(path)
			if err != nil {
				return err
			}
			all = append(all, list...)
		}
		if err := c.markRevoked(all); err != nil {
			return err
		}
		return c.printValue(all, func(v view.View) string {
			if len(all) == 0 {
				return "no certificate is revoked\n"
			}
			return certTable(v, all, time.Now())
		})
	})
	return cmd
}

// inspectFile lists the certificates and revocation list entries in a PEM file.
func (c *certCommands) inspectFile(path string) ([]Certificate, error) {
	raw, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}
	var all []Certificate
	found := 0
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		found++
		switch block.Type {
		case "CERTIFICATE":
			cert, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, fmt.Errorf("read the certificate %s: %w", path, err)
			}
			all = append(all, describeCertificate(path, cert))
		case "X509 CRL":
			list, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				return nil, fmt.Errorf("read the revocation list %s: %w", path, err)
			}
			all = append(all, c.describeRevocations(path, list)...)
		}
	}
	if marks := bytes.Count(raw, []byte("-----BEGIN ")); found == 0 || marks != found {
		return nil, fmt.Errorf("%s is not a complete PEM certificate file", path)
	}
	return all, nil
}

func describeCertificate(path string, cert *x509.Certificate) Certificate {
	one := Certificate{File: path, Identity: ownerOf(cert), Serial: serialText(cert), From: cert.NotBefore,
		Expires: cert.NotAfter, Issuer: cert.Issuer.String(), Authority: hex.EncodeToString(cert.AuthorityKeyId)}
	one.Addresses = authority.Addresses(cert)
	if cert.IsCA {
		one.Identity, one.Authority = "authority "+cert.Subject.CommonName, hex.EncodeToString(cert.SubjectKeyId)
	} else if _, err := identity.Of(cert); err != nil {
		one.Trouble = err.Error()
	}
	return one
}

func (c *certCommands) describeRevocations(path string, list *x509.RevocationList) []Certificate {
	issued := c.issuedBySerial()
	var all []Certificate
	for _, e := range list.RevokedCertificateEntries {
		one := Certificate{File: path, Serial: e.SerialNumber.Text(16), Issuer: list.Issuer.String(),
			Authority: hex.EncodeToString(list.AuthorityKeyId), Revoked: e.RevocationTime}
		if cert := issued[one.Serial]; cert != nil {
			one.Identity, one.From, one.Expires = ownerOf(cert), cert.NotBefore, cert.NotAfter
		}
		all = append(all, one)
	}
	return all
}

// markRevoked sets the revocation time of each certificate that is listed in the CA directory's revocation list
// or in the one next to its file.
func (c *certCommands) markRevoked(all []Certificate) error {
	type key struct{ issuer, serial string }
	since := map[key]time.Time{}
	lists := map[string]bool{c.Path(CRLFile): true}
	for _, s := range all {
		lists[filepath.Join(filepath.Dir(s.File), CRLFile)] = true
	}
	for path := range lists {
		gone, err := c.inspectFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, s := range gone {
			since[key{s.Issuer, s.Serial}] = s.Revoked
		}
	}
	for i, s := range all {
		if at := since[key{s.Issuer, s.Serial}]; !at.IsZero() {
			all[i].Revoked = at
		}
	}
	return nil
}

// keyDigits is the number of digits of a key id that tables show.
const keyDigits = 8

func certTable(v view.View, all []Certificate, now time.Time) string {
	t := table.Table{Columns: []table.Column{{Title: "FILE"}, {Title: "IDENTITY"}, {Title: "LEFT", Right: true},
		{Title: "EXPIRES"}, {Title: "CA", Drop: 2}, {Title: "SERIAL", Drop: 1}}}
	for _, s := range all {
		who, left, end := table.Cell{Text: s.Identity}, validityCell(s, now), s.Expires.Format(time.DateOnly)
		switch {
		case s.Trouble != "":
			who = table.Cell{Text: s.Trouble, Style: table.Bad}
		case s.Identity == "":
			who.Text = "(not in the CA directory)"
		}
		if s.Expires.IsZero() {
			end = "-"
		}
		t.Rows = append(t.Rows, []table.Cell{{Text: s.File}, who, left, {Text: end},
			{Text: s.Authority[:min(keyDigits, len(s.Authority))]}, {Text: s.Serial}})
	}
	var text strings.Builder
	text.WriteString(t.Render(v.Screen))
	for _, s := range all {
		if len(s.Addresses) > 0 {
			text.WriteString(table.Clean(s.File+" is valid for "+strings.Join(s.Addresses, ", ")) + "\n")
		}
	}
	return text.String()
}

// validityCell formats the remaining validity of a certificate.
func validityCell(s Certificate, now time.Time) table.Cell {
	switch rest := s.Expires.Sub(now); {
	case !s.Revoked.IsZero():
		return table.Cell{Text: "revoked " + s.Revoked.Format(time.DateOnly), Style: table.Bad}
	case rest <= 0:
		return table.Cell{Text: "expired", Style: table.Bad}
	case rest < 30*day:
		return table.Cell{Text: view.Duration(rest), Style: table.Warn}
	default:
		return table.Cell{Text: view.Duration(rest)}
	}
}

// printWritten prints the files that were written and the next step.
func (c *certCommands) printWritten(m CertsResult, next string) error {
	return c.printValue(m, func(view.View) string {
		var b strings.Builder
		for _, f := range m.Files {
			b.WriteString("wrote " + f + "\n")
		}
		if m.Identity != "" {
			fmt.Fprintf(&b, "%s, until %s, serial %s\n", m.Identity, m.Expires.Format(time.DateOnly), m.Serial)
		}
		for _, gone := range m.Revoked {
			b.WriteString(gone.text(c.dir) + "\n")
		}
		return b.String() + next + "\n"
	})
}

// printValue prints text in table format, and otherwise value as one JSON or YAML document.
func (r *runner) printValue(value any, text func(view.View) string) error {
	if r.settings.Output == outputTable {
		return r.write(text(r.newView()))
	}
	raw, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("write JSON: %w", err)
	}
	return r.printDocument(raw)
}

func readCert(path string) (*x509.Certificate, error) {
	raw, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read the certificate: %w", err)
	}
	block, _ := pem.Decode(raw)
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, fmt.Errorf("%s does not start with a PEM certificate", path)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("read the certificate %s: %w", path, err)
	}
	return cert, nil
}
