//go:build linux

package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.Prober = (*Engine)(nil)

// ProbePartner opens a new replication connection to the partner's server, as this host would as a mirror.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	conn, err := e.dialPartner(ctx, peer.Address, e.cfg.Database, true)
	if hasCode(err, codeNoPassword) && e.cfg.ReplicationPassfile != "" && peer.Password != nil {
		// Follow would ask the partner's agent too. Unlike Follow, a probe does not store the answer.
		if password, unknown := peer.Password(ctx); unknown == nil && password != "" {
			conn, err = e.dialPartnerWith(ctx, peer.Address, e.cfg.Database, true, password)
		}
	}
	switch {
	case err == nil:
		closeConn(ctx, conn)
		return nil
	case unreachable(err):
		return err
	}
	// A server that rejects a certificate may reset the connection before its reason has been read.
	if expired := e.checkClientCertificate(); expired != nil {
		return fmt.Errorf("%w: %w: %w", engine.ErrLoginRefused, expired, err)
	}
	if loginRefused(err) {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	return err
}

// unreachable reports whether a connection failed before any server had answered.
func unreachable(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial" || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// loginRefused reports whether a connection failed because of its own credentials or settings.
func loginRefused(err error) bool {
	if said, ok := errors.AsType[*pgconn.PgError](err); ok {
		return !serverFault(err) && said.Code[:min(2, len(said.Code))] != "57" // Class 57: starting or stopping.
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // A TLS alert.
		return true
	}
	return answered(err)
}

func (e *Engine) checkClientCertificate() error {
	name := e.cfg.ReplicationTLS["sslcert"]
	pair, err := tls.LoadX509KeyPair(name, e.cfg.ReplicationTLS["sslkey"])
	if err != nil || now().Before(pair.Leaf.NotAfter) {
		return nil //nolint:nilerr // There is none, or the connection's own error names the file.
	}
	return fmt.Errorf("the client certificate %s expired at %s", name, pair.Leaf.NotAfter.UTC().Format(time.RFC3339))
}
