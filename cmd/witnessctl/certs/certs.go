// Package certs manages the CA directory of witnessctl. It issues, renews, revokes and inspects certificates offline.
package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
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

// File names in the CA directory and in the directories of nodes, hosts and users.
const (
	CAFile    = "ca.crt"
	CAKeyFile = "ca.key"
	CRLFile   = "revoked.crl"
	CertFile  = "tls.crt"
	KeyFile   = "tls.key"
)

// NodeConfigFile is the name of the configuration in a [Dir.NodeDir].
const NodeConfigFile = "witnessd.yaml"

// Day is the unit of validity periods.
const Day = 24 * time.Hour

// Default validity periods, in days.
const (
	CADays      = 3650
	MachineDays = 365 // nodes and hosts
	UserDays    = 90
)

// Dir is the path of a CA directory. It has one subdirectory per certificate below nodes, hosts and users.
type Dir string

// Path returns the path of a file in the directory.
func (d Dir) Path(name string) string { return filepath.Join(string(d), name) }

// CreateCA creates a CA that also trusts the CAs in the given files, and returns the files that it wrote.
func (d Dir) CreateCA(witness string, days int, trust []string) (*authority.Authority, []File, error) {
	a, err := authority.New(witness, clock.Now(), time.Duration(days)*Day)
	if err != nil {
		return nil, nil, cmdline.UsageErrorf("%v", err)
	}
	if err := setTrusted(a, trust); err != nil {
		return nil, nil, err
	}
	key, err := a.KeyPEM()
	if err != nil {
		return nil, nil, err
	}
	list, err := a.Revoke(nil, clock.Now())
	if err != nil {
		return nil, nil, err
	}
	if err := filesys.MkdirAll(string(d)); err != nil {
		return nil, nil, fmt.Errorf("create the CA directory: %w", err)
	}
	files := []File{{d.Path(CAKeyFile), key, 0o600}, {d.Path(CAFile), a.CertPEM(), 0o644},
		{d.Path(CRLFile), list, 0o644}}
	return a, files, CreateFiles(files...)
}

// LoadCA reads the CA's certificate and key. It rejects a key that other users can read.
func (d Dir) LoadCA() (*authority.Authority, error) {
	cert, err := configfile.ReadRaw(d.Path(CAFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &cmdline.UsageError{Text: "no CA found in " + string(d),
			Remedy: "name its directory with --dir, or create one with witnessctl certs init"}
	}
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	key, err := configfile.ReadRaw(d.Path(CAKeyFile))
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	if err := identity.CheckKeyMode(d.Path(CAKeyFile)); err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	return authority.Read(cert, key)
}

// Trust sets the additional trusted CAs, and rewrites every ca.crt in the directory. rotating reports whether more than
// one CA is now trusted.
func (d Dir) Trust(files []string) (m output.CertsResult, rotating bool, err error) {
	a, err := d.LoadCA()
	if err != nil {
		return m, false, err
	}
	if err := setTrusted(a, files); err != nil {
		return m, false, err
	}
	parties, err := fs.Glob(os.DirFS(string(d)), "*/*/"+CAFile)
	if err != nil {
		return m, false, fmt.Errorf("list the copies of ca.crt: %w", err)
	}
	for _, name := range append([]string{CAFile}, parties...) {
		path := d.Path(filepath.FromSlash(name))
		if err := ReplaceFiles(File{path, a.CertPEM(), 0o644}); err != nil {
			return m, false, err
		}
		m.Files = append(m.Files, path)
	}
	return m, len(a.Others()) > 0, nil
}

// setTrusted replaces the additional CAs that a trusts with those in the files.
func setTrusted(a *authority.Authority, files []string) error {
	var all []*x509.Certificate
	for _, path := range files {
		raw, err := configfile.ReadRaw(path)
		if err != nil {
			return fmt.Errorf("read the other CA: %w", err)
		}
		list, err := identity.Certificates(raw)
		if err != nil {
			return fmt.Errorf("read the other CA %s: %w", path, err)
		}
		for _, cert := range list {
			for _, u := range cert.URIs {
				if u.Scheme == identity.Scheme && u.Host != a.Witness() {
					return cmdline.UsageErrorf(
						"%s belongs to witness %s, but this CA belongs to witness %s: peers of different witnesses "+
							"cannot connect", path, u.Host, a.Witness())
				}
			}
		}
		all = append(all, list...)
	}
	if err := a.Trust(all...); err != nil {
		return cmdline.UsageErrorf("add the trusted CAs: %v", err)
	}
	return nil
}
