//go:build linux

package postgres

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

var _ engine.Prober = (*Engine)(nil)

// ProbePartner opens a new replication connection to the partner's server, as this host would as a mirror.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	conn, err := e.inst.DialPartner(ctx, peer.Address, e.cfg.Database, true)
	if sqlconn.HasCode(err, sqlconn.CodeNoPassword) && e.cfg.ReplicationPassfile != "" && peer.Password != nil {
		// Follow would ask the partner's agent too. Unlike Follow, a probe does not store the answer.
		if password, unknown := peer.Password(ctx); unknown == nil && password != "" {
			conn, err = e.inst.DialPartnerWith(ctx, peer.Address, e.cfg.Database, true, password)
		}
	}
	switch {
	case err == nil:
		sqlconn.CloseConn(ctx, conn)
		return nil
	case sqlconn.Unreachable(err):
		return err
	}
	// A server that rejects a certificate may reset the connection before its reason has been read.
	if expired := e.checkClientCertificate(); expired != nil {
		return fmt.Errorf("%w: %w: %w", engine.ErrLoginRefused, expired, err)
	}
	if sqlconn.LoginRefused(err) {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	return err
}

func (e *Engine) checkClientCertificate() error {
	name := e.cfg.ReplicationTLS["sslcert"]
	pair, err := tls.LoadX509KeyPair(name, e.cfg.ReplicationTLS["sslkey"])
	if err != nil || clock.Now().Before(pair.Leaf.NotAfter) {
		return nil //nolint:nilerr // There is none, or the connection's own error names the file.
	}
	return fmt.Errorf("the client certificate %s expired at %s", name, pair.Leaf.NotAfter.UTC().Format(time.RFC3339))
}
