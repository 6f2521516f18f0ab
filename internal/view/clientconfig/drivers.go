package clientconfig

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// Drivers returns the drivers that [Driver] knows for an engine.
func Drivers(engine string) []string {
	switch engine {
	case Postgres:
		return []string{"libpq", "pgx", "jdbc", "sqlalchemy", "node-postgres"}
	case MariaDB:
		return []string{"jdbc", "sqlalchemy", "mysqlclient"}
	}
	return nil
}

// connection is what a driver connects to.
type connection struct {
	Timeouts
	database string
	targets  []Address
	// pooled means that the targets are PgBouncers. A query may then wait in the queue, which a short read timeout or a
	// check of the server's role would not survive, and a prepared statement does not outlive its transaction.
	pooled bool
}

// Driver returns a driver's connection string, without a final newline. For pgx and mysqlclient it is source code, and
// for node-postgres the options in JSON. If the pair has poolers, the driver connects to those, whatever the route.
func Driver(p Pair, driver string, route Route) (string, error) {
	route, targets, err := p.resolveRoute(route)
	c := connection{Timeouts: TimeoutsFor(p.Lease, p.MirrorTimeout), database: p.Database, targets: targets}
	c.pooled = len(p.Poolers) > 0
	if c.pooled {
		c.targets, c.Read, err = p.Poolers, c.Queue+c.Read, p.checkPoolers()
	}
	if err := cmp.Or(err, checkName("database", p.Database)); err != nil {
		return "", err
	}
	if p.Engine == MariaDB && route == ViaHosts {
		return "", needsRouting("a MariaDB driver")
	}
	_, _, list := joinAddresses(c.targets)
	switch p.Engine + " " + driver {
	case "postgres libpq":
		return c.formatLibpq(), nil
	case "postgres pgx":
		return c.formatPgx(), nil
	case "postgres jdbc":
		option := "targetServerType=primary"
		if c.pooled {
			option = "prepareThreshold=0"
		}
		return fmt.Sprintf("jdbc:postgresql://%s/%s?%s&connectTimeout=%d&socketTimeout=%d&tcpKeepAlive=true",
			list, c.database, option, c.Connect, c.Read), nil
	case "postgres sqlalchemy":
		return "postgresql+psycopg2:///?" + strings.ReplaceAll(c.formatLibpq(), " ", "&"), nil
	case "postgres node-postgres":
		return c.formatNode(route)
	case "mariadb jdbc":
		return fmt.Sprintf("jdbc:mariadb:sequential://%s/%s?connectTimeout=%d&socketTimeout=%d&tcpKeepAlive=true",
			list, c.database, c.Connect*1000, c.Read*1000), nil
	case "mariadb sqlalchemy":
		url := fmt.Sprintf("mysql+mysqldb://%v/%s?connect_timeout=%d&read_timeout=%d&write_timeout=%[4]d",
			c.targets[0], c.database, c.Connect, c.Read)
		if len(c.targets) > 1 { // The URL's own host cannot be a list.
			url += "&host=" + list
		}
		return url, nil
	case "mariadb mysqlclient":
		return fmt.Sprintf("MySQLdb.connect(host=%q, port=%d, database=%q, connect_timeout=%d, read_timeout=%d, "+
			"write_timeout=%[5]d)", c.formatMariaDBHost(), c.targets[0].Port, c.database, c.Connect, c.Read), nil
	}
	clients := append(Drivers(p.Engine), "haproxy")
	if p.Engine == Postgres {
		clients = append(clients, "pgbouncer")
	}
	return "", fmt.Errorf("there are no %s settings for engine %q; use %s", driver, p.Engine, strings.Join(clients, ", "))
}

// formatConninfo returns the parameters that libpq and pgx share.
func (c connection) formatConninfo() string {
	hosts, ports, _ := joinAddresses(c.targets)
	text := fmt.Sprintf("host=%s port=%s dbname=%s", hosts, ports, c.database)
	if !c.pooled {
		text += " target_session_attrs=read-write"
	}
	return fmt.Sprintf("%s connect_timeout=%d", text, c.Connect)
}

func (c connection) formatLibpq() string {
	return fmt.Sprintf("%s tcp_user_timeout=%d keepalives_idle=2 keepalives_interval=1 keepalives_count=%d",
		c.formatConninfo(), c.TCP*1000, c.TCP)
}

// formatMariaDBHost returns Connector/C's host parameter, which takes ports only in a list.
func (c connection) formatMariaDBHost() string {
	host, _, list := joinAddresses(c.targets)
	if len(c.targets) == 1 {
		return host
	}
	return list
}

func (c connection) formatNode(route Route) (string, error) {
	if len(c.targets) > 1 {
		return "", errors.New("node-postgres takes only one host; use a virtual IP (vip.addresses) or one PgBouncer")
	}
	// The driver has no TCP user timeout, and no tickle ends a query that was sent to a lost gate.
	queryTimeout := ""
	if route == ViaGates && !c.pooled {
		queryTimeout = fmt.Sprintf(`, "query_timeout": %d`, c.Read*1000)
	}
	// connectionTimeoutMillis also limits the wait for a free connection of the pool, so Connect would be too short.
	return fmt.Sprintf(`{"host": %q, "port": %d, "database": %q, "connectionTimeoutMillis": %d, "keepAlive": true, `+
		`"keepAliveInitialDelayMillis": 2000%s}`,
		c.targets[0].Host, c.targets[0].Port, c.database, c.Read*1000, queryTimeout), nil
}

// formatPgx returns code, because pgx would pass the TCP options of a connection string to the server.
func (c connection) formatPgx() string {
	conninfo := c.formatConninfo()
	if c.pooled {
		conninfo += " default_query_exec_mode=exec"
	}
	return fmt.Sprintf(`import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"
)

func connect(ctx context.Context) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(%q)
	if err != nil {
		return nil, err
	}
	dialer := &net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: %d},
		Control: func(_, _ string, raw syscall.RawConn) error {
			var setErr error
			err := raw.Control(func(fd uintptr) {
				setErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, %d)
			})
			return errors.Join(err, setErr)
		},
	}
	config.DialFunc = dialer.DialContext
	return pgx.ConnectConfig(ctx, config)
}`, conninfo, c.TCP, c.TCP*1000)
}
