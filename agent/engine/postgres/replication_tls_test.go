//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// asLinkedPeer is asPeer with an agent that answers for its server's certificate.
func (h *host) asLinkedPeer() engine.Peer {
	return h.asPeerWith(h.ServerCertificate)
}

func (h *host) asPeerWith(certificate func(context.Context) ([]byte, error)) engine.Peer {
	peer := h.asPeer()
	peer.Certificate = certificate
	return peer
}

var errNoLink = errors.New("no link")

func cutLink(context.Context) ([]byte, error) { return nil, errNoLink }

func (h *host) followPeer(peer engine.Peer) {
	h.t.Helper()
	eventually(h.t, h.name+" follows", func() error { return h.Follow(timeoutContext(h.t, eventTimeout), peer, nil) })
}

// awaitFinding waits until the probe finds nothing, or a warning of this kind.
func (h *host) awaitFinding(peer engine.Peer, want *warning.Kind) {
	h.t.Helper()
	eventually(h.t, h.name+" probes", func() error {
		err := h.ProbePartner(timeoutContext(h.t, eventTimeout), peer)
		found, _ := errors.AsType[*warning.PartnerError](err)
		if (err == nil && want == nil) || (found != nil && found.Kind == want) {
			return nil
		}
		return fmt.Errorf("got %w", err)
	})
}

// awaitValue also observes the host, which keeps its periodic checks running.
func (h *host) awaitValue(sql, want string) {
	h.t.Helper()
	eventually(h.t, h.name+": "+sql, func() error {
		h.observeState()
		if got := h.queryValue(sql); !strings.Contains(got, want) {
			return fmt.Errorf("got %q; want %q", got, want)
		}
		return nil
	})
}

const (
	sendersUseTLS = `select coalesce(bool_and(ssl)::text, 'none') from pg_stat_replication join pg_stat_ssl using (pid)
		where state = 'streaming'`
	showConninfo = "show primary_conninfo"
)

// reconnectStandby ends the WAL senders, and waits until the standby streams again, over TLS.
func (h *host) reconnectStandby() {
	h.t.Helper()
	h.mustExec("select pg_terminate_backend(pid, 10000) from pg_stat_replication")
	h.awaitValue(sendersUseTLS, "true")
}

// TestReplicationIsEncrypted takes a pair without any TLS settings through a clone, a failover and its removal.
func TestReplicationIsEncrypted(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.startedByHand()
	a.becomePrimary(b)
	ctx := timeoutContext(t, 10*eventTimeout)
	if err := b.Follow(ctx, a.asPeerWith(cutLink), nil); !errors.Is(err, errNoLink) {
		t.Fatalf("a primary whose agent has never answered: got %v; want a refusal", err)
	}
	b.followPeer(a.asLinkedPeer())
	a.awaitValue(sendersUseTLS, "true")
	b.awaitValue(showConninfo, "sslmode='verify-ca'")
	a.awaitFinding(b.asLinkedPeer(), nil)
	if keys, _ := filepath.Glob(b.cfg.DataDir + "/*/*.key"); len(keys) > 0 {
		t.Errorf("the clone has copied %v", keys)
	}

	// From here on, neither pg_rewind nor the WAL receiver gets in without TLS.
	const rules = "local all all trust\nlocal replication all trust\nhost all postgres all trust\n" +
		"hostssl all,replication all all trust\n"
	check(t, os.WriteFile(b.inst.Path("pg_hba.conf"), []byte(rules), 0o600))
	b.crashServer()
	a.mustExec("set synchronous_commit = local; create table unseen ()")
	a.crashServer()
	b.becomePrimary(a)
	check(t, a.Engine.Close())
	a.openEngine()
	a.followPeer(b.asPeerWith(cutLink)) // The stored pin is enough.
	b.awaitValue(sendersUseTLS, "true")

	check(t, b.LetGo(ctx))
	b.awaitValue("show ssl", "off")
	if filesys.Exists(b.cfg.DataDir + agentfile.TLS) {
		t.Error("the certificate has outlasted the pair")
	}
}

// TestWrongCertificateIsRefused: neither the agent nor libpq accepts another certificate than the partner's agent names.
func TestWrongCertificateIsRefused(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	ctx := timeoutContext(t, 10*eventTimeout)
	_, err := a.ServerCertificate(ctx)
	check(t, err)
	other, _, err := servercert.Issue("127.0.0.1")
	check(t, err)
	wrong := a.asPeerWith(func(context.Context) ([]byte, error) { return other, nil })
	if err := b.Follow(ctx, wrong, nil); !errors.Is(err, servercert.ErrMismatch) {
		t.Errorf("the agent: got %v; want a mismatch", err)
	}
	conninfo, err := b.inst.ReceiverConninfo(ctx, a.Address(), "test")
	check(t, err)
	_, err = b.inst.Output(ctx, "pg_basebackup", "-d", conninfo, "-D", b.cfg.DataDir)
	if err == nil || !strings.Contains(err.Error(), "certificate verify failed") {
		t.Errorf("pg_basebackup: got %v; want a failed verification", err)
	}
	b.followPeer(a.asLinkedPeer()) // As after a reinstallation.
	a.awaitValue(sendersUseTLS, "true")
}

// TestRunningPairGetsTLS: a pair of an earlier release gets TLS without a restart, and follows the administrator's
// certificates from then on.
func TestRunningPairGetsTLS(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	runs := a.observeState().Run + b.observeState().Run
	former := a.asPeerWith(func(context.Context) ([]byte, error) { return nil, errors.ErrUnsupported })
	b.awaitFinding(former, warning.ReplicationUnencrypted)
	a.awaitValue(sendersUseTLS, "false")

	b.awaitFinding(a.asLinkedPeer(), nil)
	a.awaitValue(sendersUseTLS, "true")
	b.awaitValue("show ssl", "on")
	a.mustExec("create table acknowledged ()")

	a.selfSigned("server", time.Now().Add(time.Hour))
	a.awaitValue("show ssl_cert_file", a.inst.Path("server.crt"))
	b.awaitFinding(a.asLinkedPeer(), nil)
	a.reconnectStandby()

	a.selfSigned("server", time.Now().Add(-time.Hour))
	a.appendConfig("ssl = on\n")
	b.awaitFinding(a.asLinkedPeer(), warning.ReplicationUnverified)
	b.awaitValue(showConninfo, "sslmode='require'")
	a.reconnectStandby()
	a.awaitValue("select current_setting('ssl_cert_file') = 'server.crt'", "t")
	if now := a.observeState().Run + b.observeState().Run; now != runs {
		t.Errorf("a server was restarted: got runs %s; want %s", now, runs)
	}
}

// TestChannelBindingVerifies: SCRAM verifies a server whose certificate libpq cannot accept.
func TestChannelBindingVerifies(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) { c.ReplicationPassfile = filepath.Join(c.SocketDir, "pass") })
	a.selfSigned("server", time.Now().Add(-time.Hour))
	a.startedByHand("ssl = on")
	a.mustExec("alter role witness_replication password 'secret'")
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), []byte("local all all trust\nlocal replication all trust\n"+
		"host all postgres all trust\nhost all,replication all all scram-sha-256\n"), 0o600))
	a.becomePrimary(b)
	peer := a.asLinkedPeer()
	peer.Password = func(context.Context) (string, error) { return "secret", nil }
	b.followPeer(peer)
	a.awaitValue(sendersUseTLS, "true")
	b.awaitValue(showConninfo, "channel_binding='require'")
	b.awaitFinding(peer, nil)
}

// TestRulesWithoutTLSKeepWorking: pg_hba.conf may keep TLS from clients or from replication. Both still connect, and the
// pair warns.
func TestRulesWithoutTLSKeepWorking(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	ctx := timeoutContext(t, 10*eventTimeout)
	setRules := func(rules string) {
		check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), []byte("local all all trust\nlocal replication all trust\n"+rules), 0o600))
		a.mustExec("select pg_reload_conf()")
	}
	for _, rules := range []string{
		"hostssl all postgres all cert\nhost all,replication all all trust\n", "hostnossl all,replication all all trust\n",
	} {
		setRules(rules)
		if got, err := a.ServerCertificate(ctx); err != nil || len(got) > 0 {
			t.Fatalf("with %q: got %s, %v; want no TLS", rules, got, err)
		}
		b.awaitFinding(a.asLinkedPeer(), warning.ReplicationUnencrypted)
	}

	a.selfSigned("server", time.Now().Add(time.Hour))
	a.appendConfig("ssl = on\n")
	a.awaitValue("show ssl", "on")
	b.awaitFinding(a.asLinkedPeer(), warning.ReplicationUnencrypted)
	a.mustExec("select pg_terminate_backend(pid, 10000) from pg_stat_replication")
	a.awaitValue(sendersUseTLS, "false")

	// Once the partner is pinned, no rule brings clear text back.
	setRules("host all,replication all all trust\n")
	check(t, b.Engine.Close())
	b.openEngine()
	b.awaitFinding(a.asLinkedPeer(), nil)
	setRules("hostnossl all,replication all all trust\n")
	eventually(t, "the login is refused", func() error {
		err := b.ProbePartner(ctx, a.asLinkedPeer())
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == sqlconn.CodeNoLogin {
			return nil
		}
		return fmt.Errorf("got %w", err)
	})
}
