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
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/test/testenv"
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
	files, err := dbuser.Open(h.cfg.DataDir, h.user)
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
	closed.Address = testenv.AddressFor(t)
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

// probeNow is ProbePartner without the pause between two logins of a rewind.
func (h *host) probeNow(partner *host) error {
	h.health.rewind.next = time.Time{}
	return h.ProbePartner(timeoutContext(h.t, eventTimeout), partner.asPeer())
}

// awaitProbe waits until a probe finds a warning of the kind that names the cause.
func (h *host) awaitProbe(partner *host, kind *warning.Kind, cause string) {
	h.t.Helper()
	eventually(h.t, kind.Code+" naming "+cause, func() error {
		err := h.probeNow(partner)
		if found, ok := errors.AsType[*warning.PartnerError](err); ok && found.Kind == kind &&
			strings.Contains(found.Text, cause) {
			return nil
		}
		return fmt.Errorf("probe: %v", err) //nolint:errorlint // It may be nil.
	})
}

// TestProbeRewind: whatever refuses only pg_rewind is found, also on a standby, and a busy server refuses nothing.
func TestProbeRewind(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	role, rules := a.cfg.ReplicationUser, b.inst.Path("pg_hba.conf")
	const ranged = "execute on function pg_read_binary_file(text, bigint, bigint, boolean)"
	onMirror := func(script string) { b.runShell(script); b.mustExec("select pg_reload_conf()") }
	for _, c := range []struct {
		run            func(string)
		do, undo, want string
	}{
		{a.mustExec, "revoke pg_checkpoint from " + role, "grant pg_checkpoint to " + role, "pg_checkpoint"},
		{a.mustExec, "revoke " + ranged + " from " + role, "grant " + ranged + " to " + role, "pg_read_binary_file"},
		{a.mustExec, "revoke all on database postgres from public", "grant all on database postgres to public", "42501"},
		{
			a.mustExec, "alter database postgres connection limit 0", "alter database postgres connection limit -1",
			"too many connections for database",
		},
		{onMirror, "sed -i '1i host all " + role + " all reject' " + rules, "sed -i 1d " + rules, "pg_hba.conf rejects"},
	} {
		c.run(c.do)
		a.awaitProbe(b, warning.RejoinRefused, c.want)
		a.health.rewind.cloneBlocked.Store(true)
		a.awaitProbe(b, warning.RejoinImpossible, c.want)
		a.health.rewind.cloneBlocked.Store(false)
		c.run(c.undo)
		eventually(t, "the refusal ends", func() error { return a.probeNow(b) })
	}

	for {
		conn, err := a.inst.DialPartner(timeoutContext(t, eventTimeout), b.Address(), a.cfg.Database, false)
		if sqlconn.OutOfConnections(err) {
			break
		}
		check(t, err)
		defer sqlconn.CloseConn(t.Context(), conn)
	}
	check(t, a.probeNow(b))
	for {
		conn, err := a.inst.DialPartner(timeoutContext(t, eventTimeout), b.Address(), a.cfg.Database, true)
		if sqlconn.OutOfConnections(err) {
			break
		}
		check(t, err)
		defer sqlconn.CloseConn(t.Context(), conn)
	}
	a.awaitProbe(b, warning.PartnerBusy, "max_wal_senders")
}
