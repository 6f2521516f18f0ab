//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	s, err := e.inst.LogIn(ctx, peer.Address, password)
	if sqlconn.IsLoginError(err) {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	if err != nil {
		return err
	}
	defer s.Close()
	grants, err := s.Query(ctx, "show grants")
	if err != nil {
		return fmt.Errorf("read the privileges of %s at %s: %w", e.cfg.ReplicationUser, peer.Address, err)
	}
	if !slices.ContainsFunc(grants, allowsReplication) {
		return fmt.Errorf("%w: %s lacks the privilege REPLICATION SLAVE at %s", engine.ErrLoginRefused,
			e.cfg.ReplicationUser, peer.Address)
	}
	return nil
}

func allowsReplication(grant sqlconn.Row) bool {
	for _, text := range grant {
		privileges, _, global := strings.Cut(text, " ON *.* TO ")
		if global && (strings.Contains(privileges+",", "REPLICATION SLAVE,") || privileges == "GRANT ALL PRIVILEGES") {
			return true
		}
	}
	return false
}
