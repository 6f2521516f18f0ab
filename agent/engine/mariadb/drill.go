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
)

var _ engine.Driller = (*Engine)(nil)

// drillSchema contains only a drill's table. The replication account has all privileges on it, so it can be dropped on
// whichever host ends up as primary.
const drillSchema = "witness_drill"

func drillTable(drill string) string { return drillSchema + "." + quoteName(drill) }

// OpenDrill creates the drill's table.
func (e *Engine) OpenDrill(ctx context.Context, drill string) error {
	s, err := e.local()
	if err != nil {
		return err
	}
	defer s.close()
	if err := s.do(ctx, "drop database if exists "+drillSchema, "create database "+drillSchema,
		// No key, so that duplicate rows stay visible.
		"create table "+drillTable(drill)+" (n bigint not null) engine=InnoDB"); err != nil {
		return err
	}
	return s.exec(ctx, "grant all on "+drillSchema+".* to ?@'%'", e.cfg.ReplicationUser)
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
	session *session
}

func (c *drillClient) connect() error {
	if c.session != nil {
		return nil
	}
	password, err := c.engine.ownPassword()
	if err != nil {
		return err
	}
	cfg := mysql.NewConfig()
	cfg.User, cfg.Passwd, cfg.Net, cfg.Addr = c.engine.cfg.ReplicationUser, password, "tcp", c.address
	cfg.DialFunc = (&net.Dialer{}).DialContext
	if cfg.TLS, err = c.engine.cfg.ReplicationTLS.client(c.address); err != nil {
		return err
	}
	c.session, err = openSession(cfg)
	return err
}

// Write commits a row. A mirror rejects it without logging an error.
func (c *drillClient) Write(ctx context.Context, row int64) error {
	if err := c.connect(); err != nil {
		return err
	}
	err := c.session.exec(ctx, "insert into "+c.table+" values (?)", row)
	if hasCode(err, codeReadOnly) {
		return errors.Join(engine.ErrNoPrimary, err)
	}
	return err
}

// Rows returns the numbers of all stored rows.
func (c *drillClient) Rows(ctx context.Context) ([]int64, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	rows, err := c.session.query(ctx, "select n from "+c.table)
	if err != nil {
		return nil, err
	}
	numbers := make([]int64, len(rows))
	for i, found := range rows {
		if numbers[i], err = strconv.ParseInt(found["n"], 10, 64); err != nil {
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
	return c.session.do(ctx, "drop database "+drillSchema)
}

// Close closes the connection.
func (c *drillClient) Close(context.Context) {
	if c.session != nil {
		c.session.close()
		c.session = nil
	}
}
