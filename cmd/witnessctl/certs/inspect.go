package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

// Inspect lists the certificates and revocation list entries in PEM files.
func (d Dir) Inspect(files []string) ([]output.Certificate, error) {
	all := []output.Certificate{}
	for _, path := range files {
		list, err := d.inspectFile(path)
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	if err := d.markRevoked(all); err != nil {
		return nil, err
	}
	return all, nil
}

// inspectFile lists the certificates and revocation list entries in a PEM file.
func (d Dir) inspectFile(path string) ([]output.Certificate, error) {
	raw, err := configfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}
	var all []output.Certificate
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
			all = append(all, d.describeRevocations(path, list)...)
		}
	}
	if marks := bytes.Count(raw, []byte("-----BEGIN ")); found == 0 || marks != found {
		return nil, fmt.Errorf("%s is not a complete PEM certificate file", path)
	}
	return all, nil
}

func describeCertificate(path string, cert *x509.Certificate) output.Certificate {
	one := output.Certificate{File: path, Identity: ownerOf(cert), Serial: serialText(cert), From: cert.NotBefore,
		Expires: cert.NotAfter, Issuer: cert.Issuer.String(), Authority: hex.EncodeToString(cert.AuthorityKeyId)}
	one.Addresses = authority.Addresses(cert)
	if cert.IsCA {
		one.Identity = "authority " + cert.Subject.CommonName
		one.Authority = hex.EncodeToString(cert.SubjectKeyId)
	} else if _, err := identity.Of(cert); err != nil {
		one.Trouble = err.Error()
	}
	return one
}

func (d Dir) describeRevocations(path string, list *x509.RevocationList) []output.Certificate {
	issued := d.issuedBySerial()
	var all []output.Certificate
	for _, e := range list.RevokedCertificateEntries {
		one := output.Certificate{File: path, Serial: e.SerialNumber.Text(16), Issuer: list.Issuer.String(),
			Authority: hex.EncodeToString(list.AuthorityKeyId), Revoked: e.RevocationTime}
		if cert := issued[one.Serial]; cert != nil {
			one.Identity = ownerOf(cert)
			one.From = cert.NotBefore
			one.Expires = cert.NotAfter
		}
		all = append(all, one)
	}
	return all
}

// markRevoked sets the revocation time of each certificate that is listed in the CA directory's revocation list
// or in the one next to its file.
func (d Dir) markRevoked(all []output.Certificate) error {
	type key struct{ issuer, serial string }
	since := map[key]time.Time{}
	lists := map[string]bool{d.Path(CRLFile): true}
	for _, s := range all {
		lists[filepath.Join(filepath.Dir(s.File), CRLFile)] = true
	}
	for path := range lists {
		gone, err := d.inspectFile(path)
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

func readCert(path string) (*x509.Certificate, error) {
	raw, err := configfile.Read(path)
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

// issuedBySerial returns the certificates in the directory. Unreadable files are skipped.
func (d Dir) issuedBySerial() map[string]*x509.Certificate {
	all := map[string]*x509.Certificate{}
	paths, _ := fs.Glob(os.DirFS(string(d)), "*/*/tls*.crt") // the pattern is valid
	for _, name := range paths {
		if cert, err := readCert(d.Path(filepath.FromSlash(name))); err == nil {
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
