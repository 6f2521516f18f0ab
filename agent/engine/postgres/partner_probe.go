//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

var _ engine.Prober = (*Engine)(nil)

// ProbePartner makes the logins of a rejoin at the partner's server, on new connections: the one that streams and
// clones, and the one of pg_rewind. It also keeps the partner's pin up to date, so that a rejoin finds it ready.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	unverified := e.inst.VerifyPartner(ctx, peer)
	if err := e.tryReplication(ctx, peer); err != nil {
		return err
	}
	refused := e.probeRewind(ctx, peer)
	if unverified == nil {
		unverified = e.updateReceiverTLS(ctx, peer)
	}
	if refused != nil {
		return refused
	}
	if found := e.inst.CheckProtection(peer); found != nil {
		return found
	}
	if unverified != nil {
		return &warning.PartnerError{
			Kind: warning.ReplicationUnverified,
			Text: fmt.Sprintf("replication from %s is not verified yet: %v", peer.Host, unverified),
		}
	}
	return nil
}

func (e *Engine) probeRewind(ctx context.Context, peer engine.Peer) error {
	if !e.cfg.Rejoin.AllowRewind {
		return nil
	}
	p := &e.health.rewind
	refusal := p.latest(peer.Address, func() (bool, error) { return e.tryRewind(ctx, peer) })
	if refusal == nil {
		return nil
	}
	found := &warning.PartnerError{
		Kind: warning.RejoinRefused,
		Remedy: fmt.Sprintf("on %s, the first pg_hba.conf rule that matches must admit %s to database %s from this host, "+
			"and the role needs CONNECT and a connection limit above 0", peer.Host, e.cfg.ReplicationUser, e.cfg.Database),
	}
	if errors.Is(refusal, checks.ErrRewindDenied) {
		found.Remedy = "run witness-agent doctor --fix on the primary"
	}
	effect := "would need a clone"
	if !e.cfg.Rejoin.AllowClone || p.cloneBlocked.Load() {
		found.Kind = warning.RejoinImpossible
		effect = "cannot be cloned either, so it could not rejoin"
	}
	found.Text = fmt.Sprintf("%s refuses pg_rewind, and this host %s after a failover: %v", peer.Host, effect, refusal)
	return found
}

// The rewind's login is tried less often than the other, because it starts a full session. The interval doubles after
// each failure: the server logs a refusal, and a login that waits for a lock keeps its process after a timeout.
const (
	rewindProbeInterval      = 8 * time.Second // every second probe
	maxRefusedRewindInterval = 30 * time.Second
	maxFailedRewindInterval  = 5 * time.Minute
)

// rewindProbe limits the rate of the rewind's test logins, and keeps their result.
type rewindProbe struct {
	cloneBlocked atomic.Bool // the dry run of a clone fails

	mu       sync.Mutex // held during a login
	address  string
	next     time.Time
	interval time.Duration
	refusal  error
}

// latest calls try if that is due, and returns why the server at address refuses a rewind. A server that is busy or
// does not answer leaves the result as it was.
func (p *rewindProbe) latest(address string, try func() (refused bool, err error)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.address != address {
		p.address = address
		p.interval = 0
		p.refusal = nil
	} else if clock.Now().Before(p.next) {
		return p.refusal
	}
	refused, err := try()
	switch {
	case err == nil:
		p.refusal = nil
		p.interval = 0
	case refused:
		p.refusal = err
		p.interval = min(2*p.interval, maxRefusedRewindInterval)
	default:
		p.interval = min(2*p.interval, maxFailedRewindInterval)
	}
	p.interval = max(p.interval, rewindProbeInterval)
	p.next = clock.Now().Add(p.interval)
	return p.refusal
}

// tryRewind logs in as pg_rewind would, and calls its functions. refused tells whether an error will last.
func (e *Engine) tryRewind(ctx context.Context, peer engine.Peer) (refused bool, err error) {
	conn, err := e.dialForProbe(ctx, peer, false)
	if err != nil {
		return !sqlconn.Unreachable(err) && !sqlconn.OutOfConnections(err) && sqlconn.LoginRefused(err), err
	}
	defer sqlconn.CloseConn(ctx, conn)
	err = checks.RejoinSource{Host: peer.Host, Conn: conn}.TryRewind(ctx)
	return errors.Is(err, checks.ErrRewindDenied), err
}

func (e *Engine) dialForProbe(ctx context.Context, peer engine.Peer, replication bool) (*pgconn.PgConn, error) {
	conn, err := e.inst.DialPartner(ctx, peer.Address, e.cfg.Database, replication)
	if sqlconn.HasCode(err, sqlconn.CodeNoPassword) && e.cfg.ReplicationPassfile != "" && peer.Password != nil {
		// Follow would ask the partner's agent too. Unlike Follow, a probe does not store the answer.
		if password, unknown := peer.Password(ctx); unknown == nil && password != "" {
			return e.inst.DialPartnerWith(ctx, peer.Address, e.cfg.Database, replication, password)
		}
	}
	return conn, err
}

// tryReplication opens a replication connection, as this host would as a mirror.
func (e *Engine) tryReplication(ctx context.Context, peer engine.Peer) error {
	conn, err := e.dialForProbe(ctx, peer, true)
	switch {
	case err == nil:
		sqlconn.CloseConn(ctx, conn)
		return nil
	case sqlconn.Unreachable(err):
		return err
	case background.IsDiskFault(err):
		// No login was tried, and a PartnerError means that the partner was reached.
		port, unreachable := socket.Dial(ctx, "tcp", peer.Address)
		if unreachable != nil {
			return unreachable
		}
		_ = port.Close()
		return &warning.PartnerError{
			Kind:   warning.ReplicationLoginRefused,
			Text:   fmt.Sprintf("this host could not open a new replication connection to %s: %v", peer.Host, err),
			Remedy: "repair the disk of that file; if this warning then remains, restart the agent",
		}
	case sqlconn.OutOfConnections(err):
		return &warning.PartnerError{
			Kind:   warning.PartnerBusy,
			Text:   fmt.Sprintf("%s has no room for another replication connection: %v", peer.Host, err),
			Remedy: "end other replication connections there, or raise max_wal_senders on every host",
		}
	}
	// A server that rejects a certificate may reset the connection before its reason has been read.
	if expired := e.checkClientCertificate(ctx, peer); expired != nil {
		return fmt.Errorf("%w: %w: %w", engine.ErrLoginRefused, expired, err)
	}
	if sqlconn.LoginRefused(err) {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	return err
}

func (e *Engine) checkClientCertificate(ctx context.Context, peer engine.Peer) error {
	cert := e.inst.ClientCertificate(ctx, peer.Address)
	if cert == nil || clock.Now().Before(cert.NotAfter) {
		return nil // If it cannot be loaded, the connection's own error names the file.
	}
	return fmt.Errorf("the client certificate %s expired at %s", e.cfg.ReplicationTLS["sslcert"],
		cert.NotAfter.UTC().Format(time.RFC3339))
}
