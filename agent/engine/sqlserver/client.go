package sqlserver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

const (
	// attentionTimeout is how long the server may take to acknowledge a cancellation. The driver would wait five
	// seconds, twice.
	attentionTimeout = 50 * time.Millisecond
	// queryTimeout and commandTimeout bound calls without a deadline.
	queryTimeout   = 5 * time.Second
	commandTimeout = 60 * time.Second
	// idleTimeout is when an unused connection is closed.
	idleTimeout = time.Minute
)

// Client sends this package's statements to one instance. It keeps separate connections, so that a slow statement
// cannot block a health check: two for queries, one for commands, and two for diagnostics and probes, which may
// hang. Every call returns by its context's deadline. A Client is safe for concurrent use.
type Client struct {
	address  string
	queries  *sql.DB
	commands *sql.DB
	slow     *sql.DB
	admin    *sql.DB

	connector *connector // a pointer keeps Client comparable, as it was released
	// unpaired is set while the instance is in no pair; nothing is then checked in the background.
	unpaired atomic.Bool
}

// NewClient creates a client for the instance at host:port, using the configured login. It connects on first use.
// An address that is not in the configuration is verified as the partner's.
func NewClient(cfg Config, address string) *Client { return newClient(newConnector(cfg, address)) }

// NewConfigurationReplicaClient is NewClient for the configuration-only replica, whose address need not be in the
// configuration.
func NewConfigurationReplicaClient(cfg Config, address string) *Client {
	c := newConnector(cfg, address)
	c.target = targetConfigurationReplica
	return newClient(c)
}

func newClient(c connector) *Client {
	open := func(most int) *sql.DB {
		db := sql.OpenDB(c)
		db.SetMaxOpenConns(most)
		db.SetMaxIdleConns(most)
		db.SetConnMaxIdleTime(idleTimeout)
		return db
	}
	return &Client{
		address: c.address, queries: open(2), commands: open(1), slow: open(2), admin: open(4),
		connector: &c,
	}
}

// Address returns the address at which the client connects.
func (c *Client) Address() string { return c.address }

// Close closes all connections.
func (c *Client) Close() error {
	return errors.Join(c.queries.Close(), c.commands.Close(), c.slow.Close(), c.admin.Close())
}

// Exec sends a command and waits for the response. SQL Server may accept a command and fail later, so callers
// must read the result back.
func (c *Client) Exec(ctx context.Context, s Statement) error {
	return c.exec(ctx, c.commands, commandTimeout, s)
}

// ExecWithTimeout is Exec with a timeout.
func (c *Client) ExecWithTimeout(ctx context.Context, s Statement, timeout time.Duration) error {
	return c.exec(ctx, c.commands, timeout, s)
}

// Probe writes to a database; it may hang for as long as that database's disk, or mirror, does.
func (c *Client) Probe(ctx context.Context, database string) error {
	return c.exec(ctx, c.slow, commandTimeout, WriteProbe(database))
}

func (c *Client) exec(ctx context.Context, db *sql.DB, timeout time.Duration, s Statement) error {
	return c.sendRequest(ctx, db, timeout, request{Statement: tsql.Statement{Text: s.text}})
}

// query runs a query and passes every row to read.
func (c *Client) query(ctx context.Context, s Statement, read func(*sql.Rows) error) error {
	return c.queryOn(ctx, c.queries, engine.ScaleTimeout(ctx, queryTimeout), s, read)
}

func (c *Client) queryOn(
	ctx context.Context, db *sql.DB, timeout time.Duration, s Statement, read func(*sql.Rows) error,
) error {
	return c.sendRequest(ctx, db, timeout, request{Statement: tsql.Statement{Text: s.text}, read: read})
}

// request is a statement to send.
type request struct {
	tsql.Statement
	params []any
	read   func(*sql.Rows) error // gets every row; nil for a command
}

func (r request) run(ctx context.Context, one *sql.Conn, record *recording) error {
	if r.read == nil {
		_, err := one.ExecContext(ctx, r.Text, r.params...)
		return err
	}
	rows, err := one.QueryContext(ctx, r.Text, r.params...)
	if err != nil {
		return err
	}
	for more := true; more; more = rows.NextResultSet() {
		if err := record.addResult(rows); err != nil {
			return errors.Join(err, rows.Close())
		}
		for rows.Next() {
			if err := errors.Join(record.addRow(rows), r.read(rows)); err != nil {
				return errors.Join(err, rows.Close())
			}
		}
	}
	return errors.Join(rows.Err(), rows.Close())
}

// sendRequest runs a request, records it and classifies its error.
func (c *Client) sendRequest(ctx context.Context, db *sql.DB, timeout time.Duration, r request) error {
	ctx, cancel := context.WithTimeout(ctx, Remaining(ctx, timeout))
	defer cancel()
	record := c.beginRecording(r)
	sent := false
	err := hideSecrets(withConnection(ctx, db, func(one *sql.Conn) error {
		sent = true
		return r.run(ctx, one, record)
	}), r.Secrets)
	record.finishEntry(err, sent)
	if err == nil {
		return nil
	}
	return newError(ctx, abbreviateStatement(r.String()), err)
}

// withConnection runs do on one connection and aborts the connection when ctx is done, because the driver's own
// cancellation waits for the server.
func withConnection(ctx context.Context, db *sql.DB, do func(*sql.Conn) error) error {
	one, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer one.Close()
	var raw net.Conn
	if err := one.Raw(func(below any) error {
		raw = below.(*conn).raw
		return nil
	}); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() {
		//nolint:errcheck // it fails only on a closed connection, on which nobody waits
		raw.SetDeadline(deadlineAfter(attentionTimeout))
	})
	err = do(one)
	if !stop() {
		// The connection's deadline is set, or about to be, and would abort the next request.
		//nolint:errcheck // this error is how database/sql is told to throw the connection away
		one.Raw(func(any) error { return driver.ErrBadConn })
	}
	return err
}
