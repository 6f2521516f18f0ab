package lab

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/test/testenv"
)

// The login of every fake SQL Server.
const (
	fakeUser     = "sa"
	fakePassword = "fake"
)

// fakeDatabases lists a pair's databases. There are several, so that a bug can split them across the hosts.
var fakeDatabases = []string{"rtcab", "rtcxds", "xds"}

// sqlserverKit is a fake SQL Server: a process of test/fake/sqlservertest/fakesql.
type sqlserverKit struct {
	h        *Host
	engine   string
	endpoint string // host:port of the mirroring endpoint
	// configOnly is the configuration-only replica of the pair's availability groups, once they are made.
	configOnly *sqlserverKit
}

func newSQLServerKit(engine string, h *Host) (*sqlserverKit, error) {
	if h.space != nil {
		at := net.JoinHostPort(h.space.address.String(), "5022")
		return &sqlserverKit{h: h, engine: engine, endpoint: at}, nil
	}
	free, err := testenv.FreeAddress()
	return &sqlserverKit{h: h, engine: engine, endpoint: free}, err
}

func (k *sqlserverKit) dataDir() string      { return filepath.Join(k.h.dir, "data") }
func (k *sqlserverKit) passwordFile() string { return filepath.Join(k.h.dir, "password") }

// listenAddress returns the instance's own address.
func (k *sqlserverKit) listenAddress() string {
	if k.h.fleet.opts.exclusiveGates() {
		return net.JoinHostPort("127.0.0.1", k.h.databasePort())
	}
	return k.h.Database
}

// startCommand starts the instance; the agent is given the same.
func (k *sqlserverKit) startCommand() []string {
	command := []string{filepath.Join(k.h.fleet.bin, "fakesql"), "--dir", k.dataDir(), "--name", k.h.Name,
		"--listen", k.listenAddress(), "--endpoint", k.endpoint, "--ping", "200ms",
		"--login", fakeUser + ":" + fakePassword, "--edition", cmp.Or(k.h.Made.Edition, "Enterprise")}
	switch {
	case k.h.Made.Edition == editionExpress:
		command = append(command, "--endpoint-role", "WITNESS")
	case k.engine == "sqlserver-mirroring":
		command = append(command, "--platform", "Windows") // Microsoft supports mirroring nowhere else
	}
	return command
}

// initDatabase does nothing; pairWith sets up both instances.
func (k *sqlserverKit) initDatabase(context.Context) error { return nil }

func (k *sqlserverKit) configSection() string {
	var quoted []string
	for _, word := range k.startCommand() {
		quoted = append(quoted, fmt.Sprintf("%q", word))
	}
	text := fmt.Sprintf("    engine: %s\n    sqlserver:\n      listen: %s\n      user: %s\n      password_file: %s\n",
		k.engine, k.listenAddress(), fakeUser, k.passwordFile())
	if k.h.fleet.opts.exclusiveGates() {
		text += "      advertise: " + k.h.Gate + "\n"
	}
	if k.engine == "sqlserver-ag" {
		text += k.groupSection()
	} else {
		text += "      policy: bounded\n" // The lab waits until a pair would survive the loss of a host.
		text += fmt.Sprintf("      databases: [%s]\n      sets: {User: [rtcab, rtcxds], CMS: [xds]}\n",
			strings.Join(fakeDatabases, ", "))
	}
	return text + fmt.Sprintf("      service:\n        command: [%s]\n        output: %s\n", strings.Join(quoted, ", "),
		filepath.Join(k.h.dir, "log"))
}

func (k *sqlserverKit) serverPID() (int, error) { return programBelow(k.h.dir, "fakesql") }

// pairWith starts both instances and sets up replication, as an administrator does before installing agents.
func (k *sqlserverKit) pairWith(ctx context.Context, mirror engineKit) error {
	m, ok := mirror.(*sqlserverKit)
	if !ok {
		return fmt.Errorf("partner is a %T", mirror)
	}
	if err := errors.Join(k.start(ctx), m.start(ctx)); err != nil {
		return err
	}
	for _, name := range fakeDatabases {
		if err := k.exec(ctx, fmt.Sprintf("CREATE DATABASE [%s]", name)); err != nil {
			return err
		}
	}
	if k.engine == "sqlserver-ag" {
		return k.groupWith(ctx, m)
	}
	return k.mirrorTo(ctx, m)
}

// start starts the instance without an agent and waits until it accepts logins.
func (k *sqlserverKit) start(ctx context.Context) error {
	if err := os.WriteFile(k.passwordFile(), []byte(fakePassword+"\n"), 0o600); err != nil {
		return err
	}
	command := k.startCommand()
	p, err := startProcess(program{
		space: k.h.space, log: filepath.Join(k.h.dir, "log"), path: command[0], args: command[1:],
	})
	if err != nil {
		return err
	}
	k.h.fleet.killOnClose(p)
	return k.waitForLogin(ctx)
}

func (k *sqlserverKit) mirrorTo(ctx context.Context, m *sqlserverKit) error {
	for _, name := range fakeDatabases {
		for _, at := range []struct{ here, there *sqlserverKit }{{m, k}, {k, m}} {
			set := fmt.Sprintf("ALTER DATABASE [%s] SET PARTNER = N'TCP://%s'", name, at.there.endpoint)
			if err := at.here.exec(ctx, set); err != nil {
				return err
			}
		}
		timeout := fmt.Sprintf("ALTER DATABASE [%s] SET PARTNER TIMEOUT 10", name)
		if err := k.exec(ctx, timeout); err != nil {
			return err
		}
	}
	return nil
}

// waitForLogin waits until the instance accepts logins.
func (k *sqlserverKit) waitForLogin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		err := k.exec(ctx, "SELECT 1")
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("fake SQL Server of %s: %w", k.h.Name, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// exec runs a statement as an administrator does, on the instance's own host.
func (k *sqlserverKit) exec(ctx context.Context, statement string) error {
	db, err := openSQLServer(k.h.space, k.listenAddress(), "master")
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, statement); err != nil {
		return fmt.Errorf("%s on %s: %w", statement, k.h.Name, err)
	}
	return nil
}

// openSQLServer creates a client in a namespace. It encrypts, and accepts the fake's self-signed certificate.
func openSQLServer(from *namespace, address, database string) (*sql.DB, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	connector, err := mssql.NewConnector(fmt.Sprintf("server=%s;port=%s;user id=%s;password=%s;database=%s;"+
		"encrypt=true;trustservercertificate=true;dial timeout=1;app name=fleet",
		host, port, fakeUser, fakePassword, database))
	if err != nil {
		return nil, err
	}
	connector.Dialer = namespaceDialer{from}
	return sql.OpenDB(connector), nil
}

// namespaceDialer connects from a namespace.
type namespaceDialer struct{ space *namespace }

func (d namespaceDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return d.space.dial(ctx, network, address)
}

// connect connects a client from outside of all hosts. Through a gate it may reach the partner's instance.
func (k *sqlserverKit) connect(ctx context.Context) (conn, error) {
	address := k.h.Database
	if k.h.fleet.opts.exclusiveGates() {
		address = k.h.Gate
	}
	c := &sqlserverConn{host: k.h.Name}
	for _, name := range fakeDatabases {
		pool, err := openSQLServer(k.h.fleet.outside, address, name)
		if err != nil {
			c.close()
			return nil, err
		}
		s := &sqlserverSession{pool: pool}
		c.databases = append(c.databases, s)
		if s.conn, err = pool.Conn(ctx); err == nil {
			err = s.conn.QueryRowContext(ctx, "SELECT @@SERVERNAME").Scan(&s.server)
		}
		if err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

// sqlserverConn is a client with a session in each database of the pair. It writes to them in turn. After any error,
// such as 988 from a primary that lacks its secondary or its write lease, its caller connects again and retries.
type sqlserverConn struct {
	host      string // the host that it dialed
	databases []*sqlserverSession
}

// sqlserverSession is one connection, which the driver does not replace when it ends.
type sqlserverSession struct {
	pool     *sql.DB
	conn     *sql.Conn
	server   string // @@SERVERNAME, which is the host's name
	hasTable bool
}

func (c *sqlserverConn) databaseOf(row int64) int { return int(row) % len(c.databases) }

func (c *sqlserverConn) hostOf(row int64) string { return c.databases[c.databaseOf(row)].server }

func (c *sqlserverConn) insertRow(ctx context.Context, row int64) error {
	const tableExists = 2714
	s := c.databases[c.databaseOf(row)]
	if !s.hasTable {
		var refused mssql.Error
		_, err := s.conn.ExecContext(ctx, "CREATE TABLE acknowledged (row bigint)")
		if err != nil && (!errors.As(err, &refused) || refused.Number != tableExists) {
			return err
		}
		s.hasTable = true
	}
	_, err := s.conn.ExecContext(ctx, fmt.Sprintf("INSERT INTO acknowledged VALUES (%d)", row))
	return err
}

func (c *sqlserverConn) readRows(ctx context.Context) (map[int64]bool, error) {
	found := map[int64]bool{}
	for _, s := range c.databases {
		if s.server != c.host {
			return nil, fmt.Errorf("read the rows of %s: its gate leads to %s", c.host, s.server)
		}
		if err := rowsOf(ctx, s.conn, "SELECT row FROM acknowledged", found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// rowsOf adds the row numbers that a query returns, using a pool or a single connection.
func rowsOf(ctx context.Context, of interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}, query string, found map[int64]bool,
) error {
	rows, err := of.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var n int64
		if err := rows.Scan(&n); err != nil {
			return err
		}
		found[n] = true
	}
	return rows.Err()
}

func (c *sqlserverConn) close() {
	for _, s := range c.databases {
		if s.conn != nil {
			_ = s.conn.Close()
		}
		_ = s.pool.Close()
	}
}

// resume resumes mirroring after a host loss, discarding anything that only the old primary had.
func (k *sqlserverKit) resume(ctx context.Context) error {
	if k.engine != "sqlserver-mirroring" {
		return nil // a group that was not forced has nothing to discard
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for _, name := range fakeDatabases {
		for {
			err := k.exec(ctx, fmt.Sprintf("ALTER DATABASE [%s] SET PARTNER RESUME", name))
			if err == nil {
				break
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(200 * time.Millisecond): // its partner is not back yet
			}
		}
	}
	return nil
}
