//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

var _ engine.Prober = (*Engine)(nil)

// ProbePartner logs in at the partner's server as a mirror would, on a new connection.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	password, err := e.inst.ReplicationPassword()
	if errors.Is(err, instance.ErrNoPassword) && peer.Password != nil {
		password, err = peer.Password(ctx)
	}
	if err == nil {
		_, err = conf.ClientTLS(e.cfg.ReplicationTLS, peer.Address)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	accounts := e.accounts()
	err = e.inst.CheckStreaming(ctx, peer.Address, accounts.Shared, password)
	// A server that requires dedicated accounts admits its mirror only as the primary, but replicas at any time.
	if errors.Is(err, instance.ErrNoStreaming) &&
		e.inst.CheckStreaming(ctx, peer.Address, accounts.Replica(), password) == nil {
		return nil
	}
	if isNotAdmitted(err) {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	return err
}

// isNotAdmitted reports whether a server has refused an account's login or its request for the binlog.
func isNotAdmitted(err error) bool {
	return sqlconn.IsLoginError(err) || errors.Is(err, instance.ErrNoStreaming)
}
