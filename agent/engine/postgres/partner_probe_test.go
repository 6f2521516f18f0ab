//go:build linux

package postgres

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/test/ports"
)

// selfSigned writes NAME.crt and NAME.key into the data directory.
func (h *host) selfSigned(name string, notAfter time.Time) {
	h.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(h.t, err)
	cert := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: h.cfg.ReplicationUser},
		NotBefore: notAfter.Add(-24 * time.Hour), NotAfter: notAfter,
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	check(h.t, err)
	private, err := x509.MarshalECPrivateKey(key)
	check(h.t, err)
	files, err := owner.Open(h.cfg.DataDir, h.user)
	check(h.t, err)
	defer files.Close()
	check(h.t, files.Ensure(name+".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	check(h.t, files.Ensure(name+".key", pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private})))
}

// TestProbePartner checks that a probe distinguishes a refused login from an unreachable server.
func TestProbePartner(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.ProbePartner(timeoutContext(t, eventTimeout), b.asPeer()))
	check(t, b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()))

	closed := b.asPeer()
	closed.Address = ports.For(t)
	if err := a.ProbePartner(timeoutContext(t, eventTimeout), closed); err == nil ||
		errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("a closed port: %v", err)
	}

	a.mustExec("alter role witness_replication nologin")
	if err := b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()); !errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("a role that may not log in: %v", err)
	}
	a.mustExec("alter role witness_replication login")

	a.selfSigned("server", time.Now().Add(time.Hour))
	a.selfSigned("client", time.Now().Add(-time.Hour))
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), []byte("local all all trust\nhostssl replication all all cert\n"),
		0o600))
	a.appendConfig("ssl = on\nssl_ca_file = 'client.crt'\n")
	check(t, b.Engine.Close())
	b.cfg.ReplicationTLS = map[string]string{"sslmode": "require", "sslcert": a.inst.Path("client.crt"),
		"sslkey": a.inst.Path("client.key")}
	b.openEngine()
	eventually(t, "an expired certificate is named", func() error {
		err := b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer())
		if !errors.Is(err, engine.ErrLoginRefused) || !strings.Contains(err.Error(), "client.crt expired") {
			return fmt.Errorf("probe: %v", err) //nolint:errorlint // It may be nil.
		}
		return nil
	})
}
