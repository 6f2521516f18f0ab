package sqlservertest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"net"

	mssql "github.com/microsoft/go-mssqldb"
	"github.com/microsoft/go-mssqldb/msdsn"
)

// OpenDB returns a client for a server at one IP address. Like the agent's client, it closes only a connection's
// socket: the driver would pass a buffer that may still be in use to the process's next connection, a data race.
func OpenDB(config msdsn.Config) *sql.DB { return sql.OpenDB(clientConnector{config}) }

type clientConnector struct{ config msdsn.Config }

// Driver implements driver.Connector.
func (clientConnector) Driver() driver.Driver { return &mssql.Driver{} }

// Connect implements driver.Connector.
func (c clientConnector) Connect(ctx context.Context) (driver.Conn, error) {
	inner, conn := mssql.NewConnectorConfig(c.config), new(clientConn)
	inner.Dialer = conn
	session, err := inner.Connect(ctx)
	if err != nil {
		return nil, err
	}
	conn.Conn = session.(*mssql.Conn)
	return conn, nil
}

type clientConn struct {
	*mssql.Conn
	socket net.Conn
}

// DialContext implements mssql.Dialer.
func (c *clientConn) DialContext(ctx context.Context, network, address string) (_ net.Conn, err error) {
	c.socket, err = new(net.Dialer).DialContext(ctx, network, address)
	return c.socket, err
}

// Close closes the socket.
func (c *clientConn) Close() error { return c.socket.Close() }
