package certificate

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Enroll obtains this host's first certificate with a token. It writes the certificate, the key and the CA
// certificates to the configured paths, and never replaces an existing file.
func Enroll(ctx context.Context, c config.Config, token string) (identity.Identity, error) {
	var who identity.Identity
	t, err := identity.ParseToken(token)
	if err != nil {
		return who, err
	}
	trusted, err := checkWritable(c, t)
	if err != nil {
		return who, fmt.Errorf("enroll: %w; the token was not tried", err)
	}
	key, err := authority.NewKey()
	if err != nil {
		return who, err
	}
	secret, err := authority.KeyPEM(key)
	if err != nil {
		return who, err
	}
	request, err := authority.Request(key, c.Host)
	if err != nil {
		return who, err
	}
	// Write the key before the token is spent. A key without a certificate is useless.
	if err := filesys.Replace(c.TLS.Key, secret, true); err != nil {
		return who, fmt.Errorf("enroll: write the key: %w; the token was not tried", err)
	}
	certificate, authorities, err := link.Enroll(ctx, c.Witness.Endpoints, nil, t, c.Host, request)
	if err != nil {
		return who, errors.Join(fmt.Errorf("enroll: %w", err), filesys.Remove(c.TLS.Key))
	}
	if who, err = installCertificate(c, t, certificate, authorities, trusted); err != nil {
		left := []error{filesys.Remove(c.TLS.Key), filesys.Remove(c.TLS.Cert)}
		if !trusted {
			left = append(left, filesys.Remove(c.TLS.CA))
		}
		return who, errors.Join(fmt.Errorf("enroll: %w; the token is used up: fix the cause, then create a new token", err),
			errors.Join(left...))
	}
	return who, nil
}

// checkWritable verifies, before the token is spent, that the files can be written. trusted means that the CA
// file already exists, as when a host enrolls again.
func checkWritable(c config.Config, t identity.Token) (trusted bool, err error) {
	there := func(path string) bool {
		_, err := os.Stat(path)
		return !errors.Is(err, fs.ErrNotExist)
	}
	switch {
	case there(c.TLS.Cert):
		return false, fmt.Errorf("%s already exists: keep it, or move the key and certificate away", c.TLS.Cert)
	case there(c.TLS.Key):
		return false, fmt.Errorf("the key %s already exists without a certificate, probably from an interrupted "+
			"enrollment: remove it", c.TLS.Key)
	}
	raw, err := configfile.ReadRaw(c.TLS.CA)
	trusted = err == nil
	switch {
	case trusted && !containsCA(raw, t):
		return false, fmt.Errorf("%s does not contain the CA that the token names: move it away", c.TLS.CA)
	case !trusted && !errors.Is(err, fs.ErrNotExist):
		return false, err
	}
	for _, path := range []string{c.TLS.Key, c.TLS.Cert, c.TLS.CA} {
		if err := filesys.MakeDir(filepath.Dir(path)); err != nil {
			return false, err
		}
		try := path + ".try"
		err := filesys.Replace(try, make([]byte, probeFileSize), true)
		if err := errors.Join(err, filesys.Remove(try), filesys.Remove(try+".new")); err != nil {
			return false, err
		}
	}
	return trusted, nil
}

// probeFileSize exceeds the size of a certificate or of a small CA bundle.
const probeFileSize = 64 << 10

// installCertificate writes and verifies the files that the witness sent.
func installCertificate(
	c config.Config, t identity.Token, certificate, authorities []byte, trusted bool,
) (who identity.Identity, err error) {
	if !trusted {
		if !containsCA(authorities, t) {
			return who, errors.New("the witness did not send the CA that the token names")
		}
		if err := filesys.Replace(c.TLS.CA, authorities, true); err != nil {
			return who, fmt.Errorf("write the CA certificates: %w", err)
		}
	}
	if err := filesys.Replace(c.TLS.Cert, certificate, true); err != nil {
		return who, fmt.Errorf("write the certificate: %w", err)
	}
	k, err := identity.Open(c.TLS, identity.Host, nil)
	if err != nil {
		return who, fmt.Errorf("the certificate from the witness cannot be used: %w", err)
	}
	return k.Self(), c.CheckCertificateHost(k)
}

// TrustsIssuer reports whether this host's CA file contains the CA that the token names.
func TrustsIssuer(c config.Config, t identity.Token) bool {
	raw, err := configfile.ReadRaw(c.TLS.CA)
	return err == nil && containsCA(raw, t)
}

// containsCA reports whether a PEM bundle contains the CA that the token names.
func containsCA(authorities []byte, t identity.Token) bool {
	for block, rest := pem.Decode(authorities); block != nil; block, rest = pem.Decode(rest) {
		if sha256.Sum256(block.Bytes) == t.Authority {
			return true
		}
	}
	return false
}
