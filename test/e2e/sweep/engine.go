package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"

	"github.com/witnessd/witnessd/test/fleet"
)

// engine adapts a database engine to the sweep.
type engine interface {
	// initialize creates a data directory.
	initialize(ctx context.Context, data string) error
	// schema creates the table "sweep" and gives the client access to it.
	schema() []string
	// readCatalog lists the server's settings.
	readCatalog(ctx context.Context, admin session) (catalog, error)

	// configLines returns the lines of a configuration file for a small server with these settings.
	configLines(settings []fault) []string
	// setLive changes settings on a running server, where they override what the agent has started it with. It skips those
	// that the server refuses to change at run time.
	setLive(ctx context.Context, admin session, settings []fault) error
	// loneCommand returns the command that runs a server without an agent on dir/data.
	loneCommand(dir, ip string, settings []fault) (*exec.Cmd, endpoint, error)
	// hostEndpoint returns how to reach the server of a pair's host.
	hostEndpoint(h *fleet.Host) endpoint

	// connect opens an application's session, and connectAdmin an administrator's.
	connect(ctx context.Context, to endpoint) (session, error)
	connectAdmin(ctx context.Context, to endpoint) (session, error)
	// commit runs statements as one transaction.
	commit(ctx context.Context, s session, statements ...string) error
}

// endpoint is how to reach one server.
type endpoint struct {
	dial   func(context.Context) (net.Conn, error)
	socket string // for MariaDB's administrator
}

func dialer(network, address string) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}

// session is one connection to a server.
type session interface {
	// query returns the rows of a statement, with NULL as the empty string.
	query(ctx context.Context, sql string) ([][]string, error)
	close()
}

func newEngine(name string) (engine, error) {
	switch name {
	case "postgres":
		return newPostgres()
	case "mariadb":
		return newMariaDB()
	default:
		return nil, fmt.Errorf("-engine %q must be postgres or mariadb", name)
	}
}
