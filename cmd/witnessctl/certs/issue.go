package certs

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Issued is the result of [Dir.Issue].
type Issued struct {
	output.CertsResult

	Rotating   bool   // ca.crt contains more than one CA
	FormerNote string // how to revoke the replaced certificate, if it is still valid
}

// Issue writes a certificate for who, with a new key unless request names a CSR file. Existing files are replaced only
// with renew.
func (d Dir) Issue(
	who identity.Identity, addresses []string, request string, valid time.Duration, renew bool,
) (Issued, error) {
	a, err := d.LoadCA()
	if err != nil {
		return Issued{}, err
	}
	who.Witness = a.Witness()
	if err := who.Validate(); err != nil {
		return Issued{}, cmdline.UsageErrorf("%v", err)
	}
	if who.Kind == identity.Node {
		if addresses, err = d.nodeAddresses(who.Name, addresses); err != nil {
			return Issued{}, err
		}
	}
	dir := d.Path(filepath.Join(string(who.Kind)+"s", who.Name))
	if err := filesys.MkdirAll(dir); err != nil {
		return Issued{}, fmt.Errorf("create the certificate's directory: %w", err)
	}
	key, cert, err := signCertificate(a, who, addresses, request, valid)
	if err != nil {
		return Issued{}, err
	}
	signed, err := identity.Certificates(cert)
	if err != nil {
		return Issued{}, fmt.Errorf("parse the new certificate: %w", err)
	}
	m := Issued{Rotating: len(a.Others()) > 0}
	m.CertsResult = output.CertsResult{
		Identity: who.URI().String(), Serial: serialText(signed[0]), Expires: signed[0].NotAfter,
		Addresses: authority.Addresses(signed[0]),
	}
	files := []File{{filepath.Join(dir, CertFile), cert, 0o644}}
	if key != nil {
		files = append(files, File{filepath.Join(dir, KeyFile), key, 0o600})
	}
	write := CreateFiles
	if renew {
		write = ReplaceFiles
		m.FormerNote, err = d.archiveFormer(dir)
	}
	if err == nil {
		err = write(files...)
	}
	if err != nil {
		return Issued{}, err
	}
	files = append(files, File{filepath.Join(dir, CAFile), a.CertPEM(), 0o644})
	for _, f := range files {
		m.Files = append(m.Files, f.Path)
	}
	return m, ReplaceFiles(files[len(files)-1])
}

// archiveFormer saves the certificate that is about to be replaced under its serial number, so that it can still be
// revoked. It returns instructions for that: a replaced certificate stays valid, even if the new one has fewer
// privileges.
func (d Dir) archiveFormer(dir string) (message string, err error) {
	former, err := readCert(filepath.Join(dir, CertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("keep the former certificate: %w", err)
	}
	raw := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: former.Raw})
	path := filepath.Join(dir, "tls-"+serialText(former)+".crt")
	if err := ReplaceFiles(File{path, raw, 0o644}); err != nil || clock.Now().After(former.NotAfter) {
		return "", err
	}
	return fmt.Sprintf("\nthe FORMER certificate, %s, stays valid until %s. Revoke it once the new one is in use:\n  "+
		"witnessctl certs revoke --dir %s %s", ownerOf(former), former.NotAfter.Format(time.DateOnly), string(d), path), nil
}

// signCertificate issues a certificate for a new key, or for the key in a CSR file. With a CSR, key is nil.
func signCertificate(
	a *authority.Authority, who identity.Identity, addresses []string, request string, valid time.Duration,
) (key, cert []byte, err error) {
	if request != "" {
		raw, err := configfile.ReadRaw(request)
		if err != nil {
			return nil, nil, fmt.Errorf("read the request: %w", err)
		}
		public, err := authority.RequestedKey(raw)
		if err != nil {
			return nil, nil, err
		}
		cert, err = a.SignWithAddresses(public, who, addresses, clock.Now(), valid)
		return nil, cert, err
	}
	private, err := authority.NewKey()
	if err != nil {
		return nil, nil, err
	}
	if cert, err = a.SignWithAddresses(private.Public(), who, addresses, clock.Now(), valid); err != nil {
		return nil, nil, err
	}
	key, err = authority.KeyPEM(private)
	return key, cert, err
}
