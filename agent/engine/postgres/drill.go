//go:build linux

package postgres

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/drilltable"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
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
	conn, err := e.inst.DialLocal(ctx, r, drilltable.ApplicationName, nil)
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	// No primary key, so that duplicates are visible. The writer starts once the table exists, after the checkpoint.
	role := sqlconn.QuoteName(e.cfg.ReplicationUser)
	for _, sql := range []string{
		"drop schema if exists " + drilltable.Schema + " cascade", drilltable.CheckpointSQL,
		"create schema " + drilltable.Schema + " authorization " + role,
		"create table " + drilltable.TableName(drill) + " (n bigint not null)",
		"alter table " + drilltable.TableName(drill) + " owner to " + role,
	} {
		if _, err := sqlconn.Query(ctx, conn, sql); err != nil {
			return err
		}
	}
	return nil
}

// DrillAt returns a client for the drill's table at an address.
func (e *Engine) DrillAt(address, drill string) engine.DrillTable {
	return &drilltable.Client{Inst: e.inst, Address: address, Table: drilltable.TableName(drill)}
}
