//go:build linux

package mariadb

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// recordCiphers makes a server show the cipher of each session.
func recordCiphers(c *Config) { c.Settings["performance_schema"] = "ON" }

// sessionsInClear returns the commands of the replication accounts' sessions that have no cipher.
func (h *host) sessionsInClear() string {
	h.t.Helper()
	eventually(h.t, "a dump thread", func() error { return atLeast(len(h.findSession(sqlconn.Row.IsBinlogDump)), 1) })
	return h.queryValue("select group_concat(processlist_command) from performance_schema.threads where " +
		"processlist_user like 'witness_replication%' and connection_type <> 'SSL/TLS'")
}

func (h *host) replicaStatus() sqlconn.ReplicaStatus {
	h.t.Helper()
	at, err := h.openClient("").ReplicaStatus(timeoutContext(h.t, eventTimeout))
	check(h.t, err)
	return at
}

// wantFinding probes the peer, and wants a warning with that code and text, or none if code is empty.
func (h *host) wantFinding(peer engine.Peer, code, text string) {
	h.t.Helper()
	err := h.ProbePartner(timeoutContext(h.t, eventTimeout), peer)
	found, ok := errors.AsType[*warning.PartnerError](err)
	if code == "" && err == nil || ok && found.Kind.Code == code && strings.Contains(found.Text, text) {
		return
	}
	h.t.Fatalf("the probe of %s returns %v; want %q with %q", peer.Host, err, code, text)
}

// answering returns the host as a peer whose agent fails every request for its certificate.
func (h *host) answering(err error) engine.Peer {
	peer := h.asPeer()
	peer.Mirror = "b=db"
	peer.Certificate = func(context.Context) ([]byte, error) { return nil, err }
	return peer
}

var errAgentDown = errors.New("the agent is down")

// TestReplicationIsVerified: without configuration, a standby and its agent accept only the primary's certificate, and
// only the primary's agent can replace that.
func TestReplicationIsVerified(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, recordCiphers)
	if got := a.sessionsInClear() + b.queryValue("select group_concat(processlist_command) from "+
		"performance_schema.threads where connection_type = 'TCP/IP'"); got != "" {
		t.Errorf("sessions in clear text: %s", got)
	}
	b.wantFinding(a.asPeer(), "", "")
	a.wantFinding(b.asPeer(), "", "")

	// From 11.4 on, the client verifies a self-signed certificate by its password. It exempts 127.0.0.1.
	a.mustExec("create user shopper identified by 'secret'")
	out, err := exec.CommandContext(t.Context(), testbed.base+"/bin/mariadb", "--no-defaults", "--host=127.1",
		"--port="+conf.Port(a.cfg), "--user=shopper", "--password=secret", "-NBe", "show status like 'Ssl_cipher'").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "TLS_") {
		t.Errorf("a client with its defaults: %v: %s", err, out)
	}

	// The pin outlasts a restart of the standby's host.
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.restartAgent()
	b.followWith(a, a.answering(errAgentDown))

	// Another certificate for the same address is refused by server and agent.
	a.mustRelease()
	check(t, os.RemoveAll(a.cfg.DataDir+agentfile.TLS))
	_, err = a.inst.TLSArgs(t.Context(), nil)
	check(t, err)
	a.mustExec("flush local ssl", "kill "+a.findSession(sqlconn.Row.IsBinlogDump), "insert into shop.t values (1, 'a')")
	eventually(t, "the server refuses the certificate", func() error {
		if at := b.replicaStatus(); at.Receiving || !strings.Contains(at.LastError, "SSL") {
			return fmt.Errorf("%+v", at)
		}
		return nil
	})
	if err := b.Follow(timeoutContext(t, eventTimeout), a.answering(errAgentDown), nil); !errors.Is(err, servercert.ErrMismatch) {
		t.Errorf("Follow with another certificate: %v", err)
	}
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("a new certificate has cost a clone: %s", steps)
	}
	awaitSameRows(t, a, b)

	// The primary learns of a reinstalled mirror's certificate too.
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, os.RemoveAll(b.cfg.DataDir+agentfile.TLS))
	b.restartAgent()
	if err := b.Follow(timeoutContext(t, eventTimeout), a.answering(errAgentDown), nil); !errors.Is(err, errAgentDown) {
		t.Errorf("Follow without a pin: %v", err)
	}
	b.becomeMirror(a)
	a.awaitState("the mirror is attached", func(s engine.State) bool { return s.Mirror.Attached })

	// A server without TLS is refused until its agent has confirmed that.
	a.addOption("skip_ssl")
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.becomePrimary(b)
	a.mustRelease()
	if err := b.Follow(timeoutContext(t, eventTimeout), a.answering(errAgentDown), nil); !errors.Is(err, mysql.ErrNoTLS) {
		t.Errorf("Follow without TLS: %v", err)
	}
	if b.replicaStatus().Receiving {
		t.Error("the server has fallen back to clear text")
	}
	b.becomeMirror(a)
	b.wantFinding(a.asPeer(), "replication_unencrypted", "runs without TLS")
}

// TestExistingPairGetsTLS: a standby that streams in clear text reconnects once its primary's agent is upgraded, but not
// while it has a backlog.
func TestExistingPairGetsTLS(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, recordCiphers)
	a.becomePrimary(b)
	a.mustRelease()
	old := a.answering(errors.ErrUnsupported)
	b.followWith(a, old)
	a.holdFor(b)
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20)) engine=InnoDB")
	awaitSameRows(t, a, b)
	if got := a.sessionsInClear(); !strings.Contains(got, "Binlog Dump") {
		t.Fatalf("the sessions in clear text are %q; want the dump thread", got)
	}
	b.wantFinding(old, "replication_unencrypted", "too old")

	// It needs no agent that it did not need before.
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.restartAgent()
	b.followWith(a, a.answering(errAgentDown))

	lock := b.openClient("")
	check(t, lock.ExecAll(t.Context(), "lock tables shop.t read"))
	w := a.startWriters(2, 0)
	eventually(t, "rows", func() error { return atLeast(w.count(), 20) })
	b.wantFinding(a.asPeer(), "replication_unencrypted", "not encrypted")
	if !b.mustObserve().Following {
		t.Error("a mirror with a backlog wants to reconnect")
	}
	lock.Close()
	eventually(t, "the mirror reconnects", func() error {
		if b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()) == nil {
			return nil
		}
		if !b.mustObserve().Following {
			b.becomeMirror(a)
		}
		return errors.New("not yet")
	})
	rows := w.stopWriters()
	awaitSameRows(t, a, b)
	if missing := b.missingRows(rows); len(missing) > 0 || !b.mustObserve().Following {
		t.Errorf("the mirror lacks %v, or does not follow", missing)
	}
	eventually(t, "no session in clear text", func() error {
		if got := a.sessionsInClear(); got != "" {
			return errors.New(got)
		}
		return nil
	})
}

// TestAdoptedServerGetsTLS: only a server without TLS is restarted for it. In an existing pair that happens neither to
// one that accepts writes, nor to one that the agent has failed to start.
func TestAdoptedServerGetsTLS(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.addOption("log_bin=own-bin\nlog_slave_updates=ON\nrpl_semi_sync_master_enabled=ON\nrpl_semi_sync_master_timeout=1")
	a.startManually()
	a.mustExec("create database shop")
	v, err := instance.ParseVersion(a.queryValue("select version()"))
	check(t, err)
	run := a.mustObserve().Run
	a.becomePrimary(b)
	if restarted := a.mustObserve().Run != run; restarted == v.HasAutomaticTLS() {
		t.Errorf("MariaDB %v: restarted is %v", v, restarted)
	}
	a.mustRelease()
	b.becomeMirror(a)
	b.wantFinding(a.asPeer(), "", "")

	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.startManually()
	run = a.mustObserve().Run
	a.startFailed = true
	a.becomePrimary(b)
	a.mustRelease()
	a.restartAgent()
	a.becomePrimary(b)
	if a.mustObserve().Run != run {
		t.Error("the server of an existing pair was restarted")
	}
}

// TestPendingRestartIsNoDifference: a mirror that has yet to get the agent's certificate can still take over.
func TestPendingRestartIsNoDifference(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.startManually()
	b.startFailed = true // The server keeps running, like that of an earlier release.
	b.becomeMirror(a)
	a.mustExec("set global div_precision_increment = 5") // It proves that the hosts were compared.
	awaitDifferences(a, b, nil, "setting_differs", ": div_precision_increment is 5 on a and 4 on b; make")
}

// testCertificate is a certificate with its key.
type testCertificate struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

// issueCertificate signs a template, by itself if issuer is nil. It is valid for an hour unless the template has an end.
func issueCertificate(t *testing.T, issuer *testCertificate, template x509.Certificate) *testCertificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template.Subject, template.BasicConstraintsValid = pkix.Name{CommonName: rand.Text()}, true
	template.NotBefore = time.Now().Add(-2 * time.Hour)
	if template.NotAfter.IsZero() {
		template.NotAfter = time.Now().Add(time.Hour)
	}
	if issuer == nil {
		issuer = &testCertificate{&template, key}
	}
	signed, err := x509.CreateCertificate(rand.Reader, &template, issuer.Certificate, key.Public(), issuer.key)
	check(t, err)
	certificate, err := x509.ParseCertificate(signed)
	check(t, err)
	return &testCertificate{certificate, key}
}

// write stores the certificate, its issuers and its key in one file.
func (c *testCertificate) write(t *testing.T, file string, issuers ...*x509.Certificate) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(c.key)
	check(t, err)
	text := append(servercert.Encode(c.Certificate), servercert.Encode(issuers...)...)
	check(t, os.WriteFile(file, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o644))
}

// TestOwnCertificateIsUsed: a standby keeps replicating with any certificate of the administrator's, and verifies as much
// as that allows.
func TestOwnCertificateIsUsed(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, recordCiphers)
	addresses := []net.IP{net.IPv4(127, 0, 0, 1)}
	named := x509.Certificate{IPAddresses: addresses}
	root := issueCertificate(t, nil, x509.Certificate{IsCA: true})
	intermediate := issueCertificate(t, root, x509.Certificate{IsCA: true})
	dir := a.makeDir("tls")
	file, ca := filepath.Join(dir, "server.pem"), filepath.Join(dir, "ca.pem")
	check(t, os.WriteFile(ca, servercert.Encode(root.Certificate), 0o644))
	issueCertificate(t, root, named).write(t, file)
	a.addOption("ssl_cert=" + file + "\nssl_key=" + file + "\nssl_ca=" + ca + "\nrequire_secure_transport=ON")
	a.becomePrimary(b)
	a.mustRelease()
	b.becomeMirror(a)
	b.wantFinding(a.asPeer(), "", "")

	for _, c := range []struct {
		name    string
		leaf    *testCertificate
		issuers []*x509.Certificate
		flaw    string
	}{
		{"without its CA", issueCertificate(t, intermediate, named), nil, "without that of its CA"},
		{"with an intermediate CA", issueCertificate(t, intermediate, named), []*x509.Certificate{intermediate.Certificate}, ""},
		{"for another host", issueCertificate(t, root, x509.Certificate{DNSNames: []string{"other"}}), nil, "does not name 127.0.0.1"},
		{"expired", issueCertificate(t, root, x509.Certificate{IPAddresses: addresses, NotAfter: time.Now().Add(-time.Hour)}), nil, "expired"},
		{"self-signed", issueCertificate(t, nil, named), nil, ""},
	} {
		t.Log("a certificate", c.name)
		c.leaf.write(t, file, c.issuers...)
		a.mustExec("flush local ssl")
		b.mustExec("stop slave")
		b.becomeMirror(a)
		if c.flaw == "" {
			b.wantFinding(a.asPeer(), "", "")
		} else {
			b.wantFinding(a.asPeer(), "replication_unverified", c.flaw)
		}
		if got := a.sessionsInClear(); got != "" || !b.replicaStatus().Receiving {
			t.Errorf("a certificate %s: the mirror does not receive, or sessions are in clear text: %s", c.name, got)
		}
	}
}

// TestFirstProbeIsVerified: a host asks for the certificate before its first login, in which an impostor could request
// the password.
func TestFirstProbeIsVerified(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	a.mustRelease()
	a.awaitDeferred()
	other, _, err := servercert.Issue("127.0.0.1")
	check(t, err)
	peer := a.asPeer()
	peer.Certificate = func(context.Context) ([]byte, error) { return other, nil }
	if err := b.ProbePartner(timeoutContext(t, eventTimeout), peer); !errors.Is(err, servercert.ErrMismatch) {
		t.Errorf("the probe of a server with another certificate: %v", err)
	}
}

// TestNewPartnerNeedsPin: while a new partner's agent does not answer, nothing connects to that partner's address.
func TestNewPartnerNeedsPin(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	a.mustRelease()
	a.awaitDeferred()
	ctx := timeoutContext(t, eventTimeout)
	_, errLogin := b.inst.ConnectPartner(ctx, a.answering(errAgentDown))
	a.setPeer(b.answering(errAgentDown))
	_, errPoll := a.mirror.queryMirror(ctx, a.Engine, b.Address())
	_, errNextPoll := a.mirror.queryMirror(ctx, a.Engine, b.Address())
	for name, err := range map[string]error{
		"login": errLogin, "probe": b.ProbePartner(ctx, a.answering(errAgentDown)), "poll": errPoll, "next poll": errNextPoll,
	} {
		if !errors.Is(err, errAgentDown) {
			t.Errorf("the %s returns %v", name, err)
		}
	}
}
