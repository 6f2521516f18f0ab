package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

// witnessName is the witness's name in all of a fleet's certificates.
const witnessName = "fleet"

// certificates holds the fleet's CA and the directory of issued certificates.
type certificates struct {
	dir    string
	issuer *authority.Authority
	user   *identity.Keeper // the fleet's own, an admin

	age, lifetime time.Duration // of a new certificate
}

// newCertificates creates the CA. Certificates are valid for a day from now or, if aged is set, are a month into their
// year. A clock can then be hours off in both directions, as on a machine that was not installed today.
func newCertificates(dir string, aged bool) (*certificates, error) {
	const day = 24 * time.Hour
	c := &certificates{dir: dir, lifetime: day}
	if aged {
		c.age, c.lifetime = 30*day, 365*day
	}
	var err error
	c.issuer, err = authority.New(witnessName, time.Now().Add(-c.age-day), 1000*day)
	if err != nil {
		return nil, err
	}
	files, err := c.issueNow(identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "fleet"})
	if err != nil {
		return nil, err
	}
	if c.user, err = identity.Open(files, identity.User, nil); err != nil {
		return nil, err
	}
	return c, c.writeCA()
}

// issueNow issues a new certificate and key.
func (c *certificates) issueNow(who identity.Identity) (identity.Files, error) {
	return c.issueAt(who, time.Now().Add(-c.age))
}

func (c *certificates) locateFiles(who identity.Identity) identity.Files {
	dir := filepath.Join(c.dir, string(who.Kind)+"s", who.Name)
	return identity.Files{
		Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt"),
	}
}

// issueAt issues a certificate that is valid from begin.
func (c *certificates) issueAt(who identity.Identity, begin time.Time) (identity.Files, error) {
	who.Witness = witnessName
	f := c.locateFiles(who)
	key, err := authority.NewKey()
	if err != nil {
		return f, err
	}
	cert, err := c.issuer.Sign(key.Public(), who, begin, c.lifetime)
	if err != nil {
		return f, err
	}
	secret, err := authority.KeyPEM(key)
	if err != nil {
		return f, err
	}
	if err := os.MkdirAll(filepath.Dir(f.Cert), 0o700); err != nil {
		return f, err
	}
	for path, raw := range map[string][]byte{f.Cert: cert, f.Key: secret, f.CA: c.issuer.CertPEM()} {
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			return f, err
		}
	}
	return f, nil
}

// caFiles returns the paths of the CA files with which nodes sign host certificates.
func (c *certificates) caFiles() (cert, key string) {
	return filepath.Join(c.dir, "ca.crt"), filepath.Join(c.dir, "ca.key")
}

// writeCA writes the CA files. It must run before any node starts.
func (c *certificates) writeCA() error {
	raw, err := c.issuer.KeyPEM()
	if err != nil {
		return err
	}
	cert, key := c.caFiles()
	return errors.Join(os.WriteFile(cert, c.issuer.CertPEM(), 0o600), os.WriteFile(key, raw, 0o600))
}

// userDir returns the WITNESS_TLS directory for witnessctl.
func (c *certificates) userDir() string { return filepath.Join(c.dir, "users", "fleet") }

// Credentials returns the fleet's admin credentials for dialing nodes.
func (f *Fleet) Credentials() credentials.TransportCredentials {
	return f.certs.user.Dialer(identity.Only(identity.Node))
}

// Keeper returns the identity of a host whose agent runs inside a test.
func (f *Fleet) Keeper(host string) (*identity.Keeper, error) {
	files, err := f.Files(identity.Host, host)
	if err != nil {
		return nil, err
	}
	return identity.Open(files, identity.Host, nil)
}

// Files issues a new certificate and key and returns their paths and that of the CA certificate.
func (f *Fleet) Files(kind identity.Kind, name string) (identity.Files, error) {
	files, err := f.certs.issueNow(identity.Identity{Kind: kind, Name: name})
	if err != nil {
		return files, fmt.Errorf("issue the certificate of %s %s: %w", kind, name, err)
	}
	return files, nil
}

// TLS issues a certificate and returns the tls section of a configuration file.
func (f *Fleet) TLS(kind identity.Kind, name string) (string, error) {
	files, err := f.Files(kind, name)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("tls: {cert: %q, key: %q, ca: %q}\n", files.Cert, files.Key, files.CA), nil
}
