//go:build linux

package postgres

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// recentCommitAge is the age above which a replayed position no longer shows that the mirror keeps up.
const recentCommitAge = time.Second

// awaitMirrorReplay waits, in a switchover, until the mirror has replayed the WAL that the primary has now. It asks the
// WAL sender, so it needs no free connection on the mirror.
func (e *Engine) awaitMirrorReplay(ctx context.Context, r *postmaster.Run, peer engine.Peer) error {
	if !peer.Switchover {
		return nil
	}
	const sql = "select pg_current_wal_flush_lsn(), coalesce(replay_lsn, '0/0') from (" + sendersSQL + ") s where own"
	var goal pgwal.LSN
	for began := clock.Now(); ; {
		rows, err := e.actionConn.Query(ctx, r, sql, e.currentReceiver())
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			return fmt.Errorf("%s is not streaming", peer.Host)
		}
		end, replayed, err := pgwal.ParseLSNPair(rows[0].Text(0), rows[0].Text(1))
		if err != nil {
			return err
		}
		if goal = cmp.Or(goal, end); replayed >= goal {
			return nil
		}
		if clock.Since(began) >= maxSwitchoverDelay {
			return fmt.Errorf("%s has not applied a recent commit within %v, and has %s of WAL left: %s", peer.Host,
				maxSwitchoverDelay, engine.Bytes(int64(end-replayed)), e.explainMirrorReplay(ctx, peer))
		}
		if err := postmaster.Pause(ctx); err != nil {
			return err
		}
	}
}

// explainMirrorReplay returns why the mirror's replay is behind, as far as the replication role can see.
func (e *Engine) explainMirrorReplay(ctx context.Context, peer engine.Peer) string {
	const otherwise = "its replay is slow, or waits for a conflicting query; see pg_stat_activity there"
	ctx, cancel := context.WithTimeout(ctx, earlyDialTimeout)
	defer cancel()
	conn, err := e.inst.DialPartner(ctx, peer.Address, e.cfg.Database, false)
	if err != nil {
		return otherwise
	}
	defer sqlconn.CloseConn(ctx, conn)
	rows, err := sqlconn.Query(ctx, conn, "select pg_is_wal_replay_paused(), current_setting('recovery_min_apply_delay')")
	switch {
	case err != nil:
	case rows[0].Bool(0):
		return "its replay is paused; run select pg_wal_replay_resume() there"
	case rows[0].Text(1) != "0":
		return "its recovery_min_apply_delay is " + rows[0].Text(1) + "; set it to 0"
	}
	return otherwise
}
