package witnessd_test

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// enrollHost returns the CA fingerprint in a host's token, and the certificate issued for it.
func (w *world) enrollHost(host string) (named [sha256.Size]byte, certificate *x509.Certificate) {
	w.t.Helper()
	c := witnessv1.NewEnrollServiceClient(w.conn(w.waitLeader()))
	var token string
	w.waitUntil("tokens are made", 10*time.Second, func() bool { // once every node supports tokens
		r, err := c.CreateToken(w.t.Context(), &witnessv1.CreateTokenRequest{Host: host})
		token = r.GetToken()
		return err == nil
	})
	parsed, err := identity.ParseToken(token)
	if err != nil {
		w.t.Fatal(err)
	}
	key, err := authority.NewKey()
	if err != nil {
		w.t.Fatal(err)
	}
	request, err := authority.Request(key, host)
	if err != nil {
		w.t.Fatal(err)
	}
	r, err := c.Enroll(w.t.Context(), &witnessv1.EnrollRequest{Token: token, Host: host, Request: string(request)})
	if err != nil {
		w.t.Fatal(err)
	}
	block, _ := pem.Decode([]byte(r.GetCertificate()))
	if certificate, err = x509.ParseCertificate(block.Bytes); err != nil {
		w.t.Fatal(err)
	}
	return parsed.Authority, certificate
}

// TestCAReloaded: a node reloads its CA without a restart, and keeps the previous CA while the files are
// invalid.
func TestCAReloaded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := &world{t: t, pki: newPKI(t, "house"), logs: slog.New(slog.NewTextHandler(logged, nil))}
		dir := t.TempDir()
		lay := func(p *testPKI) {
			t.Helper()
			w.pki.signs = p.writeCAFiles(dir)
			time.Sleep(5 * time.Second)
		}
		check := func(what string, p *testPKI) {
			t.Helper()
			block, _ := pem.Decode(p.house.CertPEM())
			want, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			named, certificate := w.enrollHost("db1")
			if named != sha256.Sum256(want.Raw) {
				t.Errorf("%s: the token names another CA", what)
			}
			if err := certificate.CheckSignatureFrom(want); err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
		lay(w.pki)
		w.startNodes("n1", "n2", "n3")
		check("at first", w.pki)

		lay(newPKI(t, "garden"))
		check("with the CA of another witness", w.pki)
		w.pki.writeFile(w.pki.signs.Key, []byte("half a k"))
		time.Sleep(5 * time.Second)
		check("with half a key", w.pki)
		if errorLines := logged.linesWith("level=ERROR", "cannot reload the CA"); len(errorLines) != 2*len(w.ids) {
			t.Errorf("%d log lines for two faults on %d nodes: %v", len(errorLines), len(w.ids), errorLines)
		}

		next := newPKI(t, "house")
		lay(next)
		check("with the next one", next)
	})
}
