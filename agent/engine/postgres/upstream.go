//go:build linux

package postgres

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// connectUpstream connects to the peer's server and learns its history.
func (e *Engine) connectUpstream(ctx context.Context, peer engine.Peer) (*sqlconn.Upstream, error) {
	e.inst.RestorePin(ctx, peer.Address)
	if err := e.inst.VerifyPartner(ctx, peer); err != nil {
		return nil, err
	}
	conn, err := e.inst.DialPartner(ctx, peer.Address, e.cfg.Database, true)
	if sqlconn.HasCode(err, sqlconn.CodeNoPassword) && e.cfg.ReplicationPassfile != "" && peer.Password != nil {
		conn, err = e.inst.DialWithTheirs(ctx, peer, err)
	}
	if err != nil {
		return nil, err
	}
	u := &sqlconn.Upstream{Conn: conn}
	if err := u.Refresh(ctx); err != nil {
		u.Close(ctx)
		return nil, fmt.Errorf("query %s at %s: %w", peer.Host, peer.Address, err)
	}
	switch {
	case peer.SystemID != "" && peer.SystemID != u.SystemID:
		err = fmt.Errorf("%w: %s at %s serves database system %s, not the pair's %s; correct the partner's address",
			engine.ErrForeign, peer.Host, peer.Address, u.SystemID, peer.SystemID)
	case u.Copy:
		err = fmt.Errorf("%s at %s is a standby itself; replication can start once it is promoted",
			peer.Host, peer.Address)
	}
	if err != nil {
		u.Close(ctx)
		return nil, err
	}
	return u, nil
}

// slotLost reports whether the primary has invalidated the mirror's slot. READ_REPLICATION_SLOT shows that by a missing
// LSN, but PostgreSQL 18 keeps the LSN after idle_replication_slot_timeout.
func (f *follower) slotLost(ctx context.Context, up *sqlconn.Upstream) bool {
	if instance.MajorOf(up.Conn.ParameterStatus("server_version")) < 18 {
		return false
	}
	conn, err := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if err != nil {
		f.log.InfoContext(ctx, "could not check the replication slot", slog.Any("error", err))
		return false
	}
	defer sqlconn.CloseConn(ctx, conn)
	const sql = "select from pg_replication_slots where slot_name = $1 and wal_status = 'lost'"
	rows, err := sqlconn.Query(ctx, conn, sql, f.receiver)
	return err == nil && len(rows) > 0
}
