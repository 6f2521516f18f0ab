//go:build linux

package postgres

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

var _ engine.Driller = (*Engine)(nil)

// OpenDrill creates the table as the superuser, because the writer's role may not create objects.
func (e *Engine) OpenDrill(ctx context.Context, drill string) error {
	r, err := e.currentRun()
	if err != nil {
		return err
	}
	if r == nil {
		return sqlconn.ErrNotReady
	}
	conn, err := e.inst.DialLocal(ctx, r, ApplicationName, nil)
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	// No primary key, so that duplicates are visible. The writer starts once the table exists, after the checkpoint.
	role := sqlconn.QuoteName(e.cfg.ReplicationUser)
	for _, sql := range []string{
		"drop schema if exists " + drillSchema + " cascade", drillCheckpointSQL,
		"create schema " + drillSchema + " authorization " + role,
		"create table " + drillTableName(drill) + " (n bigint not null)",
		"alter table " + drillTableName(drill) + " owner to " + role,
	} {
		if _, err := sqlconn.Query(ctx, conn, sql); err != nil {
			return err
		}
	}
	return nil
}

// DrillAt returns a client for the drill's table at an address.
func (e *Engine) DrillAt(address, drill string) engine.DrillTable {
	return &drillClient{Inst: e.inst, Address: address, Table: drillTableName(drill)}
}
