//go:build linux

package postgres

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/internal/timeouts"
)

// reconnectTimeout bounds the change of a standby's TLS parameters, including the wait for its replay.
const reconnectTimeout = time.Second

// updateReceiverTLS makes a standby that streams from peer reconnect, if its TLS parameters are outdated. Commits wait
// for no longer than the new connection takes.
func (e *Engine) updateReceiverTLS(ctx context.Context, peer engine.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Scale(ctx, reconnectTimeout))
	defer cancel()
	receiver := e.currentReceiver()
	r := e.lastRun()
	if receiver == "" || r == nil || !r.Alive() || !r.Governed() {
		return nil
	}
	conninfo, err := e.inst.ReceiverConninfo(ctx, peer.Address, receiver)
	if err != nil {
		return err
	}
	isOutdated := func(ctx context.Context, session *instance.Session) bool {
		rows, err := session.Query(ctx, r,
			"select current_setting('primary_conninfo') where pg_is_in_recovery() and "+isStreamingSQL)
		return err == nil && len(rows) == 1 && rows[0].Text(0) != conninfo && instance.SameUpstream(rows[0].Text(0), conninfo)
	}
	if !isOutdated(ctx, e.warningConn) {
		return nil
	}
	if err := e.awaitReceivedWAL(ctx, r); err != nil {
		return err
	}
	return e.runExclusive(ctx, "reconnect to "+peer.Host, func(ctx context.Context) error {
		if !isOutdated(ctx, e.actionConn) { // Another call may have changed the role meanwhile.
			return nil
		}
		e.log.InfoContext(ctx, "reconnecting to the primary with new TLS settings", slog.String("primary", peer.Host))
		return e.applySettings(ctx, r, pgconf.RunSettings{Commits: pgconf.HeldForNobody, Upstream: conninfo, Slot: receiver})
	})
}

// awaitReceivedWAL waits until the standby has replayed the WAL that it has now. PostgreSQL restarts the WAL receiver
// only when replay runs out of WAL, so a backlog would hold up commits. A delayed replica holds up nobody.
func (e *Engine) awaitReceivedWAL(ctx context.Context, r *postmaster.Run) error {
	const sql = `select current_setting('recovery_min_apply_delay') <> '0' or pg_last_wal_replay_lsn() >= $1::pg_lsn`
	received, err := e.warningConn.Query(ctx, r, "select coalesce(pg_last_wal_receive_lsn(), '0/0')")
	for err == nil {
		rows, failed := e.warningConn.Query(ctx, r, sql, received[0].Text(0))
		if failed == nil && rows[0].Bool(0) {
			return nil
		}
		err = errors.Join(failed, postmaster.Pause(ctx))
	}
	return errors.New("WAL replay is behind")
}
