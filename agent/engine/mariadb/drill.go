//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

var _ engine.Driller = (*Engine)(nil)

// drillSchema contains only a drill's table. The replication account has all privileges on it, so it can be dropped on
// whichever host ends up as primary.
const drillSchema = "witness_drill"

func drillTable(drill string) string { return drillSchema + "." + sqlconn.QuoteName(drill) }

// OpenDrill creates the drill's table.
func (e *Engine) OpenDrill(ctx context.Context, drill string) error {
	s, err := e.inst.OpenLocal()
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.ExecAll(ctx, "drop database if exists "+drillSchema, "create database "+drillSchema,
		// No key, so that duplicate rows stay visible.
		"create table "+drillTable(drill)+" (n bigint not null)"+tableOptions); err != nil {
		return err
	}
	return s.Exec(ctx, "grant all on "+drillSchema+".* to ?@'%'", e.cfg.ReplicationUser)
}

// DrillAt returns a client for the drill's table at address.
func (e *Engine) DrillAt(address, drill string) engine.DrillTable {
	return &drillClient{engine: e, address: address, table: drillTable(drill)}
}

// drillClient writes to one instance. It connects like an ordinary client, without the socket mark that lets the
// agent's connections through a closed fence.
type drillClient struct {
	engine  *Engine
	address string
	table   string
	session *sqlconn.Session
}

func (c *drillClient) connect() error {
	if c.session != nil {
		return nil
	}
	password, err := c.engine.inst.ReplicationPassword()
	if err != nil {
		return err
	}
	cfg := mysql.NewConfig()
	cfg.User = c.engine.cfg.ReplicationUser
	cfg.Passwd = password
	cfg.Net = "tcp"
	cfg.Addr = c.address
	cfg.DialFunc = (&net.Dialer{}).DialContext
	if err := c.engine.inst.UseTLS(cfg); err != nil {
		return err
	}
	c.session, err = sqlconn.Open(cfg)
	return err
}

// Write commits a row. A mirror rejects it without logging an error.
func (c *drillClient) Write(ctx context.Context, row int64) error {
	if err := c.connect(); err != nil {
		return err
	}
	err := c.session.Exec(ctx, "insert into "+c.table+" values (?)", row)
	if sqlconn.HasCode(err, sqlconn.CodeReadOnly) {
		return errors.Join(engine.ErrNoPrimary, err)
	}
	return err
}

// Rows returns the numbers of all stored rows.
func (c *drillClient) Rows(ctx context.Context) ([]int64, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	rows, err := c.session.Query(ctx, "select n from "+c.table)
	if err != nil {
		return nil, err
	}
	numbers := make([]int64, len(rows))
	for i, found := range rows {
		numbers[i], err = strconv.ParseInt(found["n"], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read row %d of %s: %w", i, c.table, err)
		}
	}
	return numbers, nil
}

// Drop removes the table with its database.
func (c *drillClient) Drop(ctx context.Context) error {
	if err := c.connect(); err != nil {
		return err
	}
	return c.session.ExecAll(ctx, "drop database "+drillSchema)
}

// Close closes the connection.
func (c *drillClient) Close(context.Context) {
	if c.session != nil {
		c.session.Close()
		c.session = nil
	}
}
