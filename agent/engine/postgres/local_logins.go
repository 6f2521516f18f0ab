//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// The agent's open sessions outlast a change of pg_hba.conf or of its role. Once the server has stopped, a rejoin needs
// two new local logins: an ordinary one, and a replication login that asks for the timeline.

// probeLocalReplication records whether the server refuses the local replication login. conn is a new ordinary session,
// so only pg_hba.conf can. The login takes a WAL sender, and is therefore repeated only after a reload or a failure.
func (e *Engine) probeLocalReplication(ctx context.Context, r *postmaster.Run, conn *pgconn.PgConn) {
	rows, err := sqlconn.Query(ctx, conn, `select pg_conf_load_time()
		where (select count(*) from pg_stat_replication) < current_setting('max_wal_senders')::int`)
	if err != nil || len(rows) == 0 {
		return
	}
	h := &e.health
	loaded := rows[0].Text(0)
	h.mu.Lock()
	admitted := h.rulesLoaded == loaded
	h.mu.Unlock()
	if admitted {
		return
	}
	err = e.tryLocalReplication(ctx, r)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.run != r.ID:
	case err == nil:
		h.rulesLoaded = loaded
		h.replicationErr = nil
	case sqlconn.LockedOut(err):
		h.replicationErr = err
	}
}

func (e *Engine) tryLocalReplication(ctx context.Context, r *postmaster.Run) error {
	conn, err := e.inst.DialLocal(ctx, r, sqlconn.AgentName, map[string]string{"replication": "true"})
	if err == nil {
		sqlconn.CloseConn(ctx, conn)
	}
	if reported, ok := errors.AsType[*pgconn.PgError](err); ok { // The advice in err is for ordinary logins.
		return fmt.Errorf("this host could not rejoin after a stop, because its server refuses the agent's replication "+
			"login: %w; make \"local replication %s peer\" the first line of pg_hba.conf and reload the server", reported,
			e.cfg.Superuser)
	}
	return err
}

// plannedLoginTimeout bounds the test logins before planned work, which goes ahead if the server is merely slow.
const plannedLoginTimeout = 2 * time.Second

// tryLocalLogins makes both local logins.
func (e *Engine) tryLocalLogins(ctx context.Context, r *postmaster.Run) error {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, plannedLoginTimeout))
	defer cancel()
	conn, err := e.inst.DialLocal(ctx, r, sqlconn.AgentName, nil)
	if err != nil {
		return err
	}
	sqlconn.CloseConn(ctx, conn)
	return e.tryLocalReplication(ctx, r)
}

// checkLoginsForSwitchover keeps a switchover from stopping a primary that could not rejoin. The periodic probes may
// not have seen a recent change. Any other handover is needed whatever follows.
func (e *Engine) checkLoginsForSwitchover(ctx context.Context, r *postmaster.Run, peer engine.Peer) error {
	if !peer.Switchover {
		return nil
	}
	if err := e.tryLocalLogins(ctx, r); sqlconn.LockedOut(err) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, plannedLoginTimeout))
	defer cancel()
	err := e.tryReplication(ctx, peer)
	found, ok := errors.AsType[*warning.PartnerError](err)
	if errors.Is(err, engine.ErrLoginRefused) || (ok && found.Kind == warning.ReplicationLoginRefused) {
		return fmt.Errorf("this host could not rejoin as the mirror of %s: %w", peer.Host, err)
	}
	return nil
}
