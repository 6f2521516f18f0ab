//go:build linux

package postgres

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

// reconnectTimeout bounds the change of a standby's TLS parameters, including the wait for its replay.
const reconnectTimeout = time.Second

// updateReceiverTLS makes a standby that streams from peer reconnect, if its TLS parameters are outdated. Commits wait
// for no longer than the new connection takes.
func (e *Engine) updateReceiverTLS(ctx context.Context, peer engine.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, reconnectTimeout))
	defer cancel()
	r := e.lastRun()
	if r == nil || !r.Alive() || !r.Governed() {
		return nil
	}
	if e.findNewConninfo(ctx, r, e.warningConn, peer) == "" {
		return nil
	}
	if err := e.awaitReceivedWAL(ctx, r); err != nil {
		return err
	}
	return e.runExclusive(ctx, "reconnect to "+peer.Host, func(ctx context.Context) error {
		conninfo := e.findNewConninfo(ctx, r, e.actionConn, peer) // Another call may have changed the role meanwhile.
		if conninfo == "" {
			return nil
		}
		e.log.InfoContext(ctx, "reconnecting to the primary with new TLS settings", slog.String("primary", peer.Host))
		s := pgconf.RunSettings{Commits: pgconf.HeldForNobody, Upstream: conninfo, Slot: e.currentReceiver()}
		return e.applySettings(ctx, r, s)
	})
}

// findNewConninfo returns the primary_conninfo that a standby should have, if it is seen to stream from peer with other
// TLS parameters. Otherwise it returns "".
func (e *Engine) findNewConninfo(
	ctx context.Context, r *postmaster.Run, session *instance.Session, peer engine.Peer,
) string {
	const sql = "select current_setting('primary_conninfo') where pg_is_in_recovery() and " + isStreamingSQL
	rows, err := session.Query(ctx, r, sql)
	if err != nil || len(rows) == 0 {
		return ""
	}
	current := rows[0].Text(0)
	wanted, err := e.inst.ReceiverConninfo(ctx, peer.Address, e.currentReceiver())
	if err != nil || wanted == current || !instance.SameUpstream(current, wanted) {
		return ""
	}
	return wanted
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
