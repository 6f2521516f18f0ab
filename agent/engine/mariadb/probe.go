//go:build linux

package mariadb

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.Prober = (*Engine)(nil)

// ProbePartner logs in at the partner's server as a mirror would, on a new connection.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	password, err := e.ownPassword()
	if errors.Is(err, errNoPassword) && peer.Password != nil {
		password, err = peer.Password(ctx)
	}
	if err == nil {
		_, err = e.cfg.ReplicationTLS.client(peer.Address)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	s, err := e.logIn(ctx, peer.Address, password)
	if refusesLogin(err) {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	if err != nil {
		return err
	}
	defer s.close()
	grants, err := s.query(ctx, "show grants")
	if err != nil {
		return fmt.Errorf("read the privileges of %s at %s: %w", e.cfg.ReplicationUser, peer.Address, err)
	}
	if !slices.ContainsFunc(grants, allowsReplication) {
		return fmt.Errorf("%w: %s lacks the privilege REPLICATION SLAVE at %s", engine.ErrLoginRefused,
			e.cfg.ReplicationUser, peer.Address)
	}
	return nil
}

// refusesLogin reports whether err is about this account or its certificates, so that other clients may get in.
func refusesLogin(err error) bool {
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	alert, isAlert := errors.AsType[*net.OpError](err)
	return badCertificate || isAlert && alert.Op == "remote error" || errors.Is(err, mysql.ErrNoTLS) ||
		errors.Is(err, errRefused) && !hasCode(err, codeTooMany)
}

func allowsReplication(grant row) bool {
	for _, text := range grant {
		privileges, _, global := strings.Cut(text, " ON *.* TO ")
		if global && (strings.Contains(privileges+",", "REPLICATION SLAVE,") || privileges == "GRANT ALL PRIVILEGES") {
			return true
		}
	}
	return false
}
