//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// drillSchema holds only the drill's table. The replication role owns it, so that it can write to it and drop it on
// whichever host ends up primary.
const (
	drillSchema     = "witness_drill"
	ApplicationName = "witness-agent drill"
)

// drillTableName returns the qualified name of a drill's table.
func drillTableName(drill string) string { return drillSchema + "." + sqlconn.QuoteName(drill) }

// drillCheckpointSQL runs between a promotion and a DROP TABLE. A primary that drops a table and is killed before its
// first checkpoint takes longer to recover (see the engine's crash_recovery.go).
const drillCheckpointSQL = "checkpoint"

// refusedRetryDelay spaces out refused connections, each of which the server logs.
const refusedRetryDelay = 200 * time.Millisecond

// drillClient writes to one instance. It connects like an application, without the socket mark that lets the agent pass
// a closed fence.
type drillClient struct {
	Inst    *instance.Instance
	Address string
	Table   string
	conn    *pgconn.PgConn
	primary bool // conn is to a primary, which never becomes a standby while running
	refused error
	again   time.Time // earliest retry after a refusal
}

// Close closes the connection.
func (c *drillClient) Close(ctx context.Context) {
	if c.conn != nil {
		sqlconn.CloseConn(ctx, c.conn)
		c.conn = nil
	}
}

// connect opens a connection unless one is open.
func (c *drillClient) connect(ctx context.Context) error {
	switch {
	case c.conn != nil && !c.conn.IsClosed():
		return nil
	case clock.Now().Before(c.again):
		return c.refused
	}
	c.conn = nil
	c.primary = false
	params, err := c.Inst.PartnerParams(c.Address)
	if err != nil {
		return err
	}
	params["dbname"], params["connect_timeout"] = c.Inst.Cfg.Database, "1"
	if c.Inst.Password(c.Address) == "" { // The file lists the partner, but both hosts share the password.
		if password := c.Inst.AnyPassword(); password != "" {
			params["password"] = password
		}
	}
	cfg, err := pgconn.ParseConfig(sqlconn.DSN(params))
	if err != nil {
		return fmt.Errorf("connect to %s: %w", c.Address, err)
	}
	cfg.DialFunc = (&net.Dialer{}).DialContext
	cfg.RuntimeParams = map[string]string{
		"application_name": ApplicationName, "idle_session_timeout": "0", "statement_timeout": "0", "lock_timeout": "0",
	}
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		if _, refused := errors.AsType[*pgconn.PgError](err); refused {
			c.refused, c.again = err, clock.Now().Add(refusedRetryDelay)
		}
		return err
	}
	c.conn = conn
	return nil
}

// Write inserts a row. It checks for recovery first, to avoid errors in a standby's log.
func (c *drillClient) Write(ctx context.Context, row int64) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	if !c.primary {
		rows, err := sqlconn.Query(ctx, c.conn, "select pg_is_in_recovery()")
		if err != nil {
			return err
		}
		if rows[0].Bool(0) {
			return engine.ErrNoPrimary
		}
		c.primary = true
	}
	_, err := sqlconn.Query(ctx, c.conn, "insert into "+c.Table+" values ($1)", strconv.FormatInt(row, 10))
	if _, refused := errors.AsType[*pgconn.PgError](err); refused { // The table does not exist yet, or was dropped.
		c.refused, c.again = err, clock.Now().Add(refusedRetryDelay)
		c.Close(ctx)
	}
	return err
}

// Rows returns the rows in physical order.
func (c *drillClient) Rows(ctx context.Context) ([]int64, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	rows, err := sqlconn.Query(ctx, c.conn, "select n from "+c.Table)
	if err != nil {
		return nil, err
	}
	numbers := make([]int64, len(rows))
	for i, row := range rows {
		numbers[i], err = strconv.ParseInt(row.Text(0), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read row %d of %s: %w", i, c.Table, err)
		}
	}
	return numbers, nil
}

// Drop removes the table with its schema.
func (c *drillClient) Drop(ctx context.Context) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	if _, err := sqlconn.Query(ctx, c.conn, drillCheckpointSQL); err != nil &&
		!sqlconn.HasCode(err, sqlconn.CodeForbidden) {
		return err
	}
	_, err := sqlconn.Query(ctx, c.conn, "drop schema "+drillSchema+" cascade")
	return err
}
