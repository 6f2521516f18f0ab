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
	"github.com/witnessd/witnessd/internal/safefile"
	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

// Enroll gets this host's first certificate with a token, and writes it, its key and the authorities' certificates
// where the configuration says. What is there already is not replaced.
func Enroll(ctx context.Context, c config.Config, token string) (identity.Identity, error) {
	var who identity.Identity
	t, err := identity.ParseToken(token)
	if err != nil {
		return who, err
	}
	trusted, err := makeRoom(c, t)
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
	// Before the token is spent. A key without a certificate is of no use.
	if err := safefile.Replace(c.TLS.Key, secret, true); err != nil {
		return who, fmt.Errorf("enroll: write the key: %w; the token was not tried", err)
	}
	certificate, authorities, err := link.Enroll(ctx, c.Witness.Endpoints, nil, t, c.Host, request)
	if err != nil {
		return who, errors.Join(fmt.Errorf("enroll: %w", err), safefile.Remove(c.TLS.Key))
	}
	if who, err = takeIn(c, t, certificate, authorities, trusted); err != nil {
		left := []error{safefile.Remove(c.TLS.Key), safefile.Remove(c.TLS.Cert)}
		if !trusted {
			left = append(left, safefile.Remove(c.TLS.CA))
		}
		return who, errors.Join(fmt.Errorf("enroll: %w; the token is used up: when that is mended, make a new one", err),
			errors.Join(left...))
	}
	return who, nil
}

// makeRoom looks whether what a token is spent for can be written afterwards. trusted: the authorities are here
// already, as they are when a host enrolls again.
func makeRoom(c config.Config, t identity.Token) (trusted bool, err error) {
	there := func(path string) bool {
		_, err := os.Stat(path)
		return !errors.Is(err, fs.ErrNotExist)
	}
	switch {
	case there(c.TLS.Cert):
		return false, fmt.Errorf("%s is there already: keep it, or move key and certificate away", c.TLS.Cert)
	case there(c.TLS.Key):
		return false, fmt.Errorf("the key %s is there already, without a certificate, as an enrolment leaves it that was "+
			"broken off: remove it", c.TLS.Key)
	}
	raw, err := textfile.ReadRaw(c.TLS.CA)
	trusted = err == nil
	switch {
	case trusted && !includes(raw, t):
		return false, fmt.Errorf("%s does not hold the authority that the token names: move it away", c.TLS.CA)
	case !trusted && !errors.Is(err, fs.ErrNotExist):
		return false, err
	}
	for _, path := range []string{c.TLS.Key, c.TLS.Cert, c.TLS.CA} {
		if err := safefile.MakeDir(filepath.Dir(path)); err != nil {
			return false, err
		}
		try := path + ".try"
		err := safefile.Replace(try, make([]byte, roomForFile), true)
		if err := errors.Join(err, safefile.Remove(try), safefile.Remove(try+".new")); err != nil {
			return false, err
		}
	}
	return trusted, nil
}

// roomForFile is more than a certificate needs, or a few authorities.
const roomForFile = 64 << 10

// takeIn writes what the witness has sent.
func takeIn(
	c config.Config, t identity.Token, certificate, authorities []byte, trusted bool,
) (who identity.Identity, err error) {
	if !trusted {
		if !includes(authorities, t) {
			return who, errors.New("the witness has sent other authorities than the one that the token names")
		}
		if err := safefile.Replace(c.TLS.CA, authorities, true); err != nil {
			return who, fmt.Errorf("write the authorities: %w", err)
		}
	}
	if err := safefile.Replace(c.TLS.Cert, certificate, true); err != nil {
		return who, fmt.Errorf("write the certificate: %w", err)
	}
	k, err := identity.Open(c.TLS, identity.Host, nil)
	if err != nil {
		return who, fmt.Errorf("the witness has sent what cannot be used: %w", err)
	}
	return k.Self(), c.IsOf(k)
}

// includes says whether a list of certificates (PEM) holds that of the authority that a token names.
func includes(authorities []byte, t identity.Token) bool {
	for block, rest := pem.Decode(authorities); block != nil; block, rest = pem.Decode(rest) {
		if sha256.Sum256(block.Bytes) == t.Authority {
			return true
		}
	}
	return false
}
