//go:build linux

package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// restorePointColumns writes a restore point, and suppresses its line in the server log. It is a WAL record that
// changes no page, takes no lock, and of which logical decoding shows nothing, not even an empty transaction.
const restorePointColumns = "set_config('log_min_messages', 'fatal', true), " +
	"pg_create_restore_point('" + sqlconn.AgentName + "')"

// emitSQL is a transaction that waits for the disk and the synchronous standby, for which it needs an ID and a WAL
// record. The ID comes first, so that the record identifies the transaction as a probe in diverged WAL.
const emitSQL = "select pg_current_xact_id(), " + restorePointColumns

// hasSlotSQL is true if the session's database has a logical slot.
const hasSlotSQL = "exists (select from pg_replication_slots where database = current_database())"

// idleWriteSQL is emitSQL, except that it takes no ID in a database with a logical slot that pg_upgrade could keep:
// any commit there counts as an unsent change. The WAL writer then flushes the record within three of its cycles,
// which must stay below engine.StallThreshold.
const idleWriteSQL = `select case when current_setting('server_version_num')::int < 170000
		or current_setting('wal_writer_delay')::interval > '250 ms'
		or not ` + hasSlotSQL + `
	then pg_current_xact_id() end is not null, ` + restorePointColumns

// flushPollInterval is how often a probe without a commit checks whether its record is on disk.
const flushPollInterval = 50 * time.Millisecond

// probeCommit waits until a new WAL record is on the local disk, so that a slow mirror is not blamed on the disk.
func (e *Engine) probeCommit(ctx context.Context, r *postmaster.Run) error {
	rows, err := e.writeConn.Query(ctx, r, idleWriteSQL)
	if err != nil {
		return err
	}
	for end := rows[0].Text(2); err == nil && !rows[0].Bool(0); {
		if err = clock.Sleep(ctx, flushPollInterval); err == nil {
			rows, err = e.writeConn.Query(ctx, r, "select pg_current_wal_flush_lsn() >= $1", end)
		}
	}
	return err
}

// probeDialer opens a session whose commits wait for the synchronous standby.
type probeDialer func(context.Context, *instance.Instance, *postmaster.Run) (*pgconn.PgConn, error)

func dialProbe(ctx context.Context, in *instance.Instance, r *postmaster.Run) (*pgconn.PgConn, error) {
	// The probe's canceled wait must not be logged, or it would count as a client's.
	settings := map[string]string{"synchronous_commit": "on", "log_min_messages": "error"}
	return in.DialLocal(ctx, r, sqlconn.ProbeName, settings)
}

// templateDialTimeout bounds a login to template1, which blocks during CREATE DATABASE.
const templateDialTimeout = time.Second

// dialProbeAwayFromSlots prefers template1 if the agent's database has a logical slot. An upgrade begins by releasing
// commits, and pg_upgrade would take that probe for an unsent change. A hold cannot afford the second login, because
// clients wait for it.
func dialProbeAwayFromSlots(ctx context.Context, in *instance.Instance, r *postmaster.Run) (*pgconn.PgConn, error) {
	conn, err := dialProbe(ctx, in, r)
	if err != nil || !checks.HasFailoverSlots(in) {
		return conn, err
	}
	if rows, _ := sqlconn.Query(ctx, conn, "select 1 where "+hasSlotSQL); len(rows) == 0 {
		return conn, nil
	}
	template := &instance.Instance{Cfg: in.Cfg, User: in.User, Log: in.Log}
	template.Cfg.Database = "template1"
	ctx, cancel := context.WithTimeout(ctx, templateDialTimeout)
	defer cancel()
	if other, err := dialProbe(ctx, template, r); err == nil {
		sqlconn.CloseConn(ctx, conn)
		conn = other
	}
	return conn, nil
}
