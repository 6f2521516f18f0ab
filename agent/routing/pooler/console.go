package pooler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// This file is a client of PgBouncer's admin console. A console is named by a libpq connection string.

// consoleDatabase is the name of PgBouncer's admin database.
const consoleDatabase = "pgbouncer"

// configs holds the settings of the configured consoles, by connection string.
//
//nolint:gochecknoglobals // The released functions of package pooler name a console by that string alone.
var configs pgconf.ConnStringCache

// ParseConsole returns the connection settings of a console, with the password from its password file. While the disk
// of that file or of a certificate fails, it returns the last result, so that paused clients can still be resumed.
func ParseConsole(console string) (*pgconn.Config, error) {
	return parseConsole(context.Background(), console) //nolint:forbidigo // Released functions have no context.
}

func parseConsole(ctx context.Context, console string) (*pgconn.Config, error) {
	c, err := configs.ParseOrLast(ctx, console)
	if err != nil {
		return nil, err
	}
	c.Database = consoleDatabase
	// The parser has searched the password file only for the string's own database.
	if named, err := configs.ParseOrLast(ctx, withConsoleDatabase(console)); err == nil {
		c.Password = cmp.Or(c.Password, named.Password)
	}
	return c, nil
}

func withConsoleDatabase(console string) string {
	switch {
	case !IsURL(console):
		return console + " dbname=" + consoleDatabase
	case strings.Contains(console, "?"):
		return console + "&dbname=" + consoleDatabase
	}
	return console + "?dbname=" + consoleDatabase
}

// IsURL reports whether a connection string is a URL rather than keywords and values.
func IsURL(console string) bool {
	return strings.HasPrefix(console, "postgres://") || strings.HasPrefix(console, "postgresql://")
}

// Exec runs a command on a connection of its own, which is aborted when ctx ends.
func Exec(ctx context.Context, console, command string) ([]*pgconn.Result, error) {
	config, err := parseConsole(ctx, console)
	if err != nil {
		return nil, err
	}
	config.LookupFunc = resolver.SkipLookup
	config.DialFunc = abortableDialer(ctx, func(ctx context.Context, network, address string) (net.Conn, error) {
		return resolver.FromContext(ctx).Dial(ctx, new(net.Dialer).DialContext, network, address)
	})
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, fmt.Errorf("connect to PgBouncer's console: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	results, err := conn.Exec(ctx, command).ReadAll()
	if err != nil && ctx.Err() != nil {
		err = errors.New("no answer in time") // the connection reports only that it was closed
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command, err)
	}
	return results, nil
}

// abortableDialer opens connections that are aborted when ctx ends, discarding undelivered data. Otherwise the
// kernel would keep retransmitting, and a stale command could take effect.
func abortableDialer(ctx context.Context, dial pgconn.DialFunc) pgconn.DialFunc {
	return func(dialing context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(dialing, network, address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() {
			if tcp, ok := conn.(*net.TCPConn); ok {
				_ = tcp.SetLinger(0)
			}
			_ = conn.Close()
		})
		return conn, nil
	}
}

// queryTimeout bounds a SHOW command, including the login.
const queryTimeout = 3 * time.Second

// Query returns rows by column name, because the columns differ between versions of PgBouncer.
func Query(ctx context.Context, console, command string) ([]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	results, err := Exec(ctx, console, command)
	var rows []map[string]string
	for _, r := range results {
		for _, values := range r.Rows {
			row := map[string]string{}
			for n := range min(len(values), len(r.FieldDescriptions)) {
				row[r.FieldDescriptions[n].Name] = string(values[n])
			}
			rows = append(rows, row)
		}
	}
	return rows, err
}
