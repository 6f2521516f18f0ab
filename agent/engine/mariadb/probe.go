//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

var _ engine.Prober = (*Engine)(nil)

// ProbePartner logs in at the partner's server as a mirror would, on a new connection.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	reconnect := false
	defer func() { e.wantsReconnect.Store(reconnect) }()
	refused := &e.health.own.refusedByPartner
	standby := !e.inst.ReadMeta().WroteLast()
	own, err := e.inst.ReplicationPassword()
	password := own
	switch {
	case peer.Password == nil:
	case errors.Is(err, instance.ErrNoPassword):
		password, err = peer.Password(ctx)
	case standby && refused.Load():
		// Follow would fetch the primary's password too. Repeating an outdated one could make max_password_errors block
		// the account.
		theirs, _ := peer.Password(ctx)
		password = cmp.Or(theirs, own)
	}
	if err == nil {
		_, err = e.inst.ConfiguredTLS(peer.Address)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	e.requestFirstPin(ctx, peer)
	err = e.inst.WithCurrentPin(ctx, peer, func() error { return e.inst.CheckRejoin(ctx, peer.Address, password) })
	refused.Store(isNotAdmitted(err) || password != own)
	switch {
	case isNotAdmitted(err):
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	case standby && sqlconn.HasCode(err, sqlconn.CodeTooMany): // A mirror in that state could not take over.
		return &warning.PartnerError{
			Kind: warning.PartnerBusy, Text: peer.Host + " has no free connection, so this host could not reconnect",
			Remedy: "close connections on " + peer.Host + ", or raise max_connections",
		}
	case err != nil:
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transportCheckTimeout)
	defer cancel()
	_ = e.inst.CompletePin(ctx, peer) // The next probe asks again.
	if !standby {
		return e.warnOfPlainServer(peer)
	}
	reconnect, err = e.inspectTransport(ctx, peer)
	return err
}

// isNotAdmitted reports whether a server has refused an account's login or its request for the binlog.
func isNotAdmitted(err error) bool {
	return sqlconn.IsLoginError(err) || errors.Is(err, instance.ErrNoStreaming)
}
