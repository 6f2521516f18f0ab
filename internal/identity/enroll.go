package identity

import (
	"bytes"
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Token lets a host enroll. It pins the witness's CA by fingerprint, so that the host sends the secret to no
// other server.
type Token struct {
	ID        string
	Secret    string
	Authority [sha256.Size]byte // SHA-256 of the CA's certificate (DER)
}

const tokenMark = "wt1"

// String returns the token in the form that users copy.
func (t Token) String() string {
	return strings.Join([]string{tokenMark, t.ID, t.Secret, base64.RawURLEncoding.EncodeToString(t.Authority[:])}, ".")
}

// Hash returns the hash of the secret, which the witness stores.
func (t Token) Hash() [sha256.Size]byte { return sha256.Sum256([]byte(t.Secret)) }

// ParseToken parses a token. Its errors never quote the input.
func ParseToken(s string) (Token, error) {
	parts := strings.Split(strings.TrimSpace(s), ".")
	bad := errors.New("the token is incomplete: copy it again, or create a new one with witnessctl token create")
	if len(parts) != 4 || parts[0] != tokenMark || parts[1] == "" || parts[2] == "" || len(s) > 512 {
		return Token{}, bad
	}
	t := Token{ID: parts[1], Secret: parts[2]}
	fingerprint, err := base64.RawURLEncoding.DecodeString(parts[3])
	if err != nil || len(fingerprint) != len(t.Authority) {
		return Token{}, bad
	}
	copy(t.Authority[:], fingerprint)
	return t, nil
}

// Enrolling returns gRPC credentials for a client without a certificate. They accept only a node whose CA has the
// fingerprint, and verify that before any request is sent.
func Enrolling(fingerprint [sha256.Size]byte) credentials.TransportCredentials {
	return enrolling{fingerprint: fingerprint}
}

type enrolling struct {
	transport
	fingerprint [sha256.Size]byte
}

func (e enrolling) ClientHandshake(
	ctx context.Context, _ string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	c := tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{HTTP2},
		// Verified below, by the fingerprint.
		InsecureSkipVerify: true,
		VerifyConnection:   func(s tls.ConnectionState) error { return e.verifyNode(s.PeerCertificates) },
	})
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, nil, errors.Join(err, raw.Close())
	}
	return c, infoOf(c.ConnectionState()), nil
}

func (e enrolling) Clone() credentials.TransportCredentials { return e }

func (e enrolling) verifyNode(chain []*x509.Certificate) error {
	m := &material{roots: x509.NewCertPool()}
	found := false
	for _, c := range chain {
		sum := sha256.Sum256(c.Raw)
		if c.IsCA && subtle.ConstantTimeCompare(sum[:], e.fingerprint[:]) == 1 {
			m.roots.AddCert(c)
			found = true
		}
	}
	if !found {
		return errors.New("this node uses another CA than the one that the token names")
	}
	if err := m.verifyChain(chain, clientUse, true); err != nil {
		return err
	}
	who, err := Of(chain[0])
	if err != nil {
		return err
	}
	return Only(Node)(who)
}

// Renewable reports whether the witness can renew the certificate, and when that is due: after two thirds of its
// lifetime. The issuer must be the built-in CA, and the key must be in a separate file, because renewal replaces
// the certificate file.
func (k *Keeper) Renewable() (due time.Time, ok bool) {
	m := k.current.Load()
	if !isBuiltinCA(m.issuer) || k.files.Cert == k.files.Key {
		return time.Time{}, false
	}
	leaf := m.pair.Leaf
	return leaf.NotBefore.Add(leaf.NotAfter.Sub(leaf.NotBefore) / 3 * 2), true
}

// Superseded reports whether a CA rotation is in progress and the local certificate is still from the old CA.
// Removing the old CA from the peers' CA files would lock this process out.
func (k *Keeper) Superseded() bool {
	m := k.current.Load()
	return isBuiltinCA(m.issuer) && slices.ContainsFunc(m.signers, func(a *x509.Certificate) bool {
		return a.IsCA && isBuiltinCA(a) && a.NotBefore.After(m.issuer.NotBefore)
	})
}

// isBuiltinCA reports whether a is a built-in CA. Several external CAs may be trusted permanently.
func isBuiltinCA(a *x509.Certificate) bool {
	return a != nil && slices.ContainsFunc(a.URIs, func(u *url.URL) bool {
		return u.Scheme == Scheme && u.Path == "/authority"
	})
}

// Key returns the local private key.
func (k *Keeper) Key() (crypto.Signer, error) {
	key, ok := k.current.Load().pair.PrivateKey.(crypto.Signer)
	if !ok {
		return nil, errors.New("the key cannot sign")
	}
	return key, nil
}

// InPlace returns an error if the certificate and key files differ from those in use, which means that they are
// being replaced.
func (k *Keeper) InPlace() error { return k.files.checkUnchanged(k.current.Load()) }

func (f Files) checkUnchanged(m *material) error {
	there, err := f.loadKeyPair()
	switch {
	case err != nil:
		return fmt.Errorf("%s and %s differ from the files in use, and were left unchanged: %w", f.Cert, f.Key, err)
	case !bytes.Equal(there.Certificate[0], m.pair.Certificate[0]):
		return fmt.Errorf("%s is not the certificate in force, and is left as it is", f.Cert)
	}
	return nil
}

// Renewal lasts from the request for a new certificate until that is written. An operator may replace the file in
// the meantime.
type Renewal struct {
	keeper *Keeper
	former *material
}

// Renew begins a renewal. It fails if the files differ from those in use.
func (k *Keeper) Renew() (Renewal, error) {
	r := Renewal{k, k.current.Load()}
	return r, k.files.checkUnchanged(r.former)
}

// Check verifies that a certificate has the local identity and key, and that peers would accept it. It also fails if
// the current certificate was replaced since the renewal began.
func (r Renewal) Check(certificate []byte) error {
	m := r.keeper.current.Load()
	if !bytes.Equal(m.pair.Certificate[0], r.former.pair.Certificate[0]) {
		return fmt.Errorf("%s was replaced meanwhile, and was left unchanged", r.keeper.files.Cert)
	}
	chain, err := Certificates(certificate)
	if err != nil {
		return err
	}
	key, ok := m.pair.Leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !key.Equal(chain[0].PublicKey) {
		return errors.New("it is for another key")
	}
	who, err := Of(chain[0])
	if err != nil {
		return err
	}
	if !who.Equal(m.self) {
		return fmt.Errorf("it was issued to %v, but this is %v", who, m.self)
	}
	if err := errors.Join(m.findDefects(chain).list()...); err != nil {
		return fmt.Errorf("it %w", err)
	}
	return r.keeper.files.checkUnchanged(m)
}

// Due reports whether the wall clock has reached the given time.
func Due(t time.Time) bool { return !clock.Now().Before(t) }
