//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// awaitApplied waits until a running mirror has applied everything that it has received.
func (e *Engine) awaitApplied(ctx context.Context, received binlog.Position) error {
	for {
		applied, err := e.adminConn.AppliedPosition(ctx)
		if err != nil || applied.Covers(received) {
			return err
		}
		now, err := e.adminConn.ReplicaStatus(ctx)
		if err != nil {
			return err
		}
		if !now.Applying {
			// It may have finished between the two queries.
			if applied, err = e.adminConn.AppliedPosition(ctx); err != nil || applied.Covers(received) {
				return err
			}
			return fmt.Errorf("%w: applied %v of %v: %s", errNotApplying, applied, received, now.ApplyError)
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the applier to reach %v (now at %v): %w", received, applied, err)
		}
	}
}

var (
	errNotApplying  = errors.New("the mirror's applier has stopped")
	errNotReceiving = errors.New("the mirror cannot replicate from the primary")
)

// chooseMasterHost returns the address of the primary that last answered. Given a name, the I/O thread would ask the
// name server at every reconnect, and STOP SLAVE waits for that.
func chooseMasterHost(ctx context.Context, host string) string {
	names := resolver.FromContext(ctx)
	if names == nil { // without a resolver, which address answered is unknown
		return host
	}
	if known, err := names.Lookup(ctx, host); err == nil {
		return known[0].String()
	}
	return host
}

// isAddressOf reports whether the configured primary (host:port) is the peer, by its name or by a known address.
func isAddressOf(ctx context.Context, configured string, peer engine.Peer) bool {
	at, err := netip.ParseAddrPort(configured)
	names := resolver.FromContext(ctx)
	if err != nil || names == nil {
		return configured == peer.Address
	}
	host, port := resolver.SplitHostPort(peer.Address)
	known, _ := names.Lookup(ctx, host) // an unknown name has no addresses
	return at.Port() == port && slices.Contains(known, at.Addr().Unmap())
}

// changeMaster configures replication from peer, with the account user.
func (e *Engine) changeMaster(ctx context.Context, peer engine.Peer, user string) error {
	_, port, err := net.SplitHostPort(peer.Address)
	if err != nil {
		return fmt.Errorf("the primary's address (%q) must be host:port: %w", peer.Address, err)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("the primary's port (%q): %w", port, err)
	}
	password, err := e.inst.ReplicationPassword()
	if err != nil {
		return err
	}
	t, err := e.prepareTransport(ctx, e.adminConn, peer)
	if err != nil {
		return err
	}
	text := "change master to master_host = ?, master_port = ?, master_user = ?, master_password = ?, " +
		"master_connect_retry = 1, master_heartbeat_period = 1, master_use_gtid = slave_pos, master_delay = ?, " +
		"master_ssl = ?, master_ssl_verify_server_cert = ?, master_ssl_ca = ?, master_ssl_cert = ?, master_ssl_key = ?"
	values := []any{
		t.host, number, user, password, sqlconn.DelaySeconds(peer.Delay),
		t.Enabled, t.Verify, t.CA, e.cfg.ReplicationTLS.Cert, e.cfg.ReplicationTLS.Key,
	}
	if err := e.adminConn.Exec(ctx, text, values...); err != nil {
		return fmt.Errorf("configure replication from %s: %w", peer.Host, err)
	}
	e.wantsReconnect.Store(false)
	return e.inst.SyncReplicationFiles()
}
