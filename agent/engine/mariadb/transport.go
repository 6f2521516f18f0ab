//go:build linux

package mariadb

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// The agent's own logins accept only the certificate that the partner's agent has sent. The server's replication
// connection cannot be pinned that simply: OpenSSL insists on a valid chain, and only the check of the host's name
// prevents a fallback to clear text. A standby therefore uses the strongest settings that the primary's certificate can
// pass, and warns unless they are complete. The agent's certificate passes them all.

var _ engine.CertificateProvider = (*Engine)(nil)

// ServerCertificate returns the certificates that the running server presents.
func (e *Engine) ServerCertificate(ctx context.Context) ([]byte, error) {
	return e.inst.ServerCertificate(ctx)
}

// tlsArgs returns the server's arguments for TLS. A primary has to start even without them, and its standbys then warn.
func (e *Engine) tlsArgs(ctx context.Context, options map[string]string) []string {
	args, err := e.inst.TLSArgs(ctx, options)
	if err != nil {
		e.log.WarnContext(ctx, "starting the server without the agent's certificate", slog.Any("error", err))
	}
	return args
}

// transport is how a standby's server connects to its primary.
type transport struct {
	sqlconn.ReplicaTLS
	host string // MASTER_HOST
	// flaw says what keeps the primary's certificate from being verified completely, and remedy how to correct that.
	flaw, remedy string
}

const (
	// nameCheckTimeout bounds the test of whether the server could resolve the primary's name.
	nameCheckTimeout = 500 * time.Millisecond
	// transportCheckTimeout bounds a probe's check of the replication connection, within the probe's own time.
	transportCheckTimeout = 2 * time.Second
	// firstPinTimeout bounds a probe's wait for the partner's agent, and leaves most of its time for the login.
	firstPinTimeout = time.Second
	// reconnectBacklogTimeout is how soon a standby must apply what it has received, to reconnect only for TLS.
	reconnectBacklogTimeout = 200 * time.Millisecond
)

// chooseTransport returns the best transport for what is known about the peer. s is a local session.
func (e *Engine) chooseTransport(ctx context.Context, s *sqlconn.Session, peer engine.Peer) (transport, error) {
	name, _, _ := net.SplitHostPort(peer.Address) // changeMaster checks the address.
	if ca := e.cfg.ReplicationTLS.CA; ca != "" {
		return transport{ReplicaTLS: sqlconn.ReplicaTLS{Enabled: true, CA: ca, Verify: true}, host: name}, nil
	}
	t := transport{host: chooseMasterHost(ctx, name)}
	pin, err := e.inst.Pin(peer.Address)
	if err != nil || len(pin.Certificates) == 0 {
		return t, err
	}
	chain, err := servercert.Parse(pin.Certificates)
	if err != nil {
		return transport{}, err
	}
	t.Enabled = true
	t.flaw, t.remedy = describeChainFlaw(chain)
	if t.flaw != "" {
		return t, nil
	}
	t.CA = e.inst.PinFile(peer.Address)
	t.Verify = true
	switch leaf := chain[0]; {
	case conf.NamesHost(leaf, t.host):
	case isSelfSigned(leaf) && e.bothHaveAutomaticTLS(ctx, s, peer):
		t.CA = ""
	case conf.NamesHost(leaf, name) && isResolvable(ctx, name):
		t.host = name
	default:
		t.Verify = false
		t.flaw = "does not name " + t.host
		t.remedy = "add that to the certificate's subjectAltName"
	}
	return t, nil
}

// describeChainFlaw returns why a server that trusts the end of the chain would still reject it, or "".
func describeChainFlaw(chain []*x509.Certificate) (flaw, remedy string) {
	leaf := chain[0]
	last := chain[len(chain)-1]
	if len(chain) == 1 && !isSelfSigned(leaf) {
		return "comes without that of its CA", "set ssl_ca there, and run witnessctl pair restart"
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(last)
	for _, issuer := range chain[1:] {
		options.Intermediates.AddCert(issuer)
	}
	if _, err := leaf.Verify(options); err != nil { // Its text has the present time, and would change with every probe.
		return "has expired, is not valid yet, or is not valid for a server", "renew it, and run FLUSH LOCAL SSL there"
	}
	return "", ""
}

func isSelfSigned(c *x509.Certificate) bool {
	return c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

func (e *Engine) bothHaveAutomaticTLS(ctx context.Context, s *sqlconn.Session, peer engine.Peer) bool {
	if own, err := queryVersion(ctx, s); err != nil || !own.HasAutomaticTLS() {
		return false
	}
	theirs, err := e.queryPeerVersion(ctx, peer)
	return err == nil && theirs.HasAutomaticTLS()
}

// isResolvable asks the system, as the server would. Replication must not have to wait for a name server that is down.
func isResolvable(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, nameCheckTimeout)
	defer cancel()
	var uncached *resolver.Resolver
	_, err := uncached.Lookup(ctx, name)
	return err == nil
}

// prepareTransport is chooseTransport, and writes the file that the server will read.
func (e *Engine) prepareTransport(ctx context.Context, s *sqlconn.Session, peer engine.Peer) (transport, error) {
	t, err := e.chooseTransport(ctx, s, peer)
	if err == nil && t.CA != e.cfg.ReplicationTLS.CA {
		err = e.inst.SavePin(peer.Address)
	}
	return t, err
}

// requestFirstPin lets a probe verify an earlier partner too, for which a login does not wait for the agent.
func (e *Engine) requestFirstPin(ctx context.Context, peer engine.Peer) {
	if pin, _ := e.inst.Pin(peer.Address); pin.IsKnown() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstPinTimeout)
	defer cancel()
	_, _ = e.inst.UpdatePin(ctx, peer) // The probe must work while that agent is down.
}

// requirePin fails unless it is known how to protect a connection to the primary. Without an answer from the primary's
// agent, a server that offers no TLS may be an impostor.
func (f *rejoin) requirePin(ctx context.Context) error {
	err := f.inst.CompletePin(ctx, f.peer)
	if pin, _ := f.inst.Pin(f.peer.Address); pin.IsKnown() {
		return nil
	}
	return err
}

// checkTransport fails unless the server could make a new connection that is protected as well as possible. A standby
// that has replicated from this primary in clear text may go on so while the primary's agent does not answer.
func (f *rejoin) checkTransport(ctx context.Context) error {
	if err := f.loginFiles.Read(ctx); err != nil {
		return fmt.Errorf("the server's user must be able to read the files of replication_tls: %w", err)
	}
	if err := f.requirePin(ctx); err != nil {
		at, _ := f.adminConn.ReplicaStatus(ctx) // Without a status, it has no primary.
		if at.TLS.Enabled || !isAddressOf(ctx, at.Address, f.peer) {
			return err
		}
	}
	_, err := f.prepareTransport(ctx, f.adminConn, f.peer)
	return err
}

// shouldReconnect reports whether a receiving standby should make a new connection, to protect it better. That deletes
// the relay log, which is applied first while commits wait. So unless the administrator has just set replication_tls,
// the standby waits until it has no backlog. For a delayed replica, that may be its next restart.
func (e *Engine) shouldReconnect(
	ctx context.Context, s *sqlconn.Session, peer engine.Peer, at sqlconn.ReplicaStatus,
) bool {
	if ca := e.cfg.ReplicationTLS.CA; ca != "" {
		return at.TLS.CA != ca || !at.TLS.Verify
	}
	if at.TLS.Verify {
		return false
	}
	t, err := e.chooseTransport(ctx, s, peer)
	if err != nil || !at.TLS.IsWeakerThan(t.ReplicaTLS) || e.inst.SavePin(peer.Address) != nil {
		return false
	}
	for deadline := clock.Now().Add(reconnectBacklogTimeout); ; {
		applied, err := s.AppliedPosition(ctx)
		if err == nil && applied.Covers(at.Received) {
			return true
		}
		if err != nil || clock.Now().After(deadline) || clock.Sleep(ctx, pollInterval) != nil {
			return false
		}
	}
}

// inspectTransport reports whether a standby should reconnect, and returns a [warning.PartnerError] unless its
// connection is encrypted and verified. The health checks report a local server that does not answer.
func (e *Engine) inspectTransport(ctx context.Context, peer engine.Peer) (reconnect bool, finding error) {
	if e.cfg.ReplicationTLS.CA != "" {
		return false, nil
	}
	_ = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		s.SetQuiet()
		at, err := s.ReplicaStatus(ctx)
		if err != nil || at.TLS.Verify || !at.Receiving || !isAddressOf(ctx, at.Address, peer) {
			return err
		}
		if pin, _ := e.inst.Pin(peer.Address); len(pin.Certificates) > 0 {
			_, _ = e.inst.UpdatePin(ctx, peer) // No login notices a chain that was completed. The next probe asks again.
		}
		reconnect = e.shouldReconnect(ctx, s, peer, at)
		if finding = e.warnOfPlainServer(peer); finding != nil {
			return nil //nolint:nilerr // a finding is the check's result, not its failure
		}
		best, err := e.chooseTransport(ctx, s, peer)
		finding = describeTransport(peer, at.TLS, best)
		return err
	})
	return reconnect, finding
}

// describeTransport returns the warning for a standby that does not verify its primary completely.
func describeTransport(peer engine.Peer, used sqlconn.ReplicaTLS, best transport) *warning.PartnerError {
	w := &warning.PartnerError{
		Kind: warning.ReplicationUnverified, Text: "replication from " + peer.Host + " does not fully verify that host",
		Remedy: "this host reconnects once it has no backlog and can write the certificate's file; restart a delayed replica",
	}
	if !used.Enabled {
		w.Kind = warning.ReplicationUnencrypted
		w.Text = "replication from " + peer.Host + " is not encrypted"
	}
	switch {
	case used.IsWeakerThan(best.ReplicaTLS):
	case best.flaw != "":
		w.Text = w.Text + ", because its certificate " + best.flaw
		w.Remedy = best.remedy
	default:
		w.Text += ", because its agent has not sent a certificate"
		w.Remedy = "check the link between the agents"
	}
	return w
}

// warnOfPlainServer returns a [warning.PartnerError] if the peer's agent has answered without a certificate.
func (e *Engine) warnOfPlainServer(peer engine.Peer) error {
	w := &warning.PartnerError{
		Kind: warning.ReplicationUnencrypted,
		Text: "the server of " + peer.Host + " runs without TLS, so replication from it is not encrypted",
		Remedy: "run witnessctl pair restart; the server then gets a certificate from its agent, unless it has skip_ssl " +
			"or the agent's log names an obstacle",
	}
	switch pin, _ := e.inst.Pin(peer.Address); { // A login has just read it.
	case pin.OldAgent:
		w.Text = "the agent of " + peer.Host + " is too old to send a certificate, so replication from it is not encrypted"
		w.Remedy = "upgrade that agent"
	case !pin.Plain:
		return nil
	}
	return w
}
