package witnessd_test

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
	"github.com/witnessd/witnessd/test/virtualtime"
)

// enroll gets a certificate for a host, and says which authority the token names.
func (w *world) enroll(host string) (named [sha256.Size]byte, certificate *x509.Certificate) {
	w.t.Helper()
	c := witnessv1.NewEnrollServiceClient(w.conn(w.leader()))
	var token string
	w.until("tokens are made", 10*time.Second, func() bool { // once every node has said that it reads them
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

// TestAuthorityReplaced: a node signs with the authority that its files hold, without a restart, and with the former
// one while they hold none that fits.
func TestAuthorityReplaced(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		said := &lines{}
		w := &world{t: t, parties: newParties(t, "house"), logs: slog.New(slog.NewTextHandler(said, nil))}
		dir := t.TempDir()
		lay := func(p *parties) {
			t.Helper()
			w.parties.signs = p.authorityFiles(dir)
			time.Sleep(5 * time.Second)
		}
		check := func(what string, p *parties) {
			t.Helper()
			block, _ := pem.Decode(p.house.CertPEM())
			want, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			named, certificate := w.enroll("db1")
			if named != sha256.Sum256(want.Raw) {
				t.Errorf("%s: the token names another authority", what)
			}
			if err := certificate.CheckSignatureFrom(want); err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
		lay(w.parties)
		w.begin("n1", "n2", "n3")
		check("at first", w.parties)

		lay(newParties(t, "garden"))
		check("with the authority of another witness", w.parties)
		w.parties.write(w.parties.signs.Key, []byte("half a k"))
		time.Sleep(5 * time.Second)
		check("with half a key", w.parties)
		if told := said.with("level=ERROR", "cannot reload the CA"); len(told) != 2*len(w.ids) {
			t.Errorf("%d lines on two faults of %d nodes: %v", len(told), len(w.ids), told)
		}

		next := newParties(t, "house")
		lay(next)
		check("with the next one", next)
	})
}
