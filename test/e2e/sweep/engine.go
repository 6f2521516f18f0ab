//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/workload"
)

// engine adapts a database engine to the sweep.
type engine interface {
	// initialize creates a data directory.
	initialize(ctx context.Context, data string) error
	// install creates the workload's tables.
	install(ctx context.Context, admin workload.Session) error

	// configLines returns the lines of a configuration file for a small server with these settings.
	configLines(settings []fault) []string
	// setLive changes settings on a running server, where they override what the agent has started it with. It skips those
	// that the server refuses to change at run time.
	setLive(ctx context.Context, admin workload.Session, settings []fault) error
	// loneCommand returns the command that runs a server without an agent on dir/data.
	loneCommand(dir, ip string, settings []fault) (*exec.Cmd, endpoint, error)
	// hostEndpoint returns how to reach the server of a pair's host.
	hostEndpoint(h *lab.Host) endpoint

	// connect opens a session as in workload.Loop, and connectAdmin one that may change settings. They override only
	// the settings under which a statement has another meaning or cannot be judged.
	connect(ctx context.Context, to endpoint, owner bool) (workload.Session, error)
	connectAdmin(ctx context.Context, to endpoint) (workload.Session, error)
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

func newEngine(name string) (engine, error) {
	switch name {
	case "postgres":
		bin, err := postgrestest.Binaries()
		return postgres{bin}, err
	case "mariadb":
		base, err := mariadbtest.Base()
		return mariadb{base}, err
	}
	return nil, fmt.Errorf("-engine %q must be postgres or mariadb", name)
}

// newClients returns the workload for servers by name. A setting may make them reject some kinds of transactions,
// which must then have no effect.
func (o options) newClients(interval time.Duration, servers map[string]endpoint) *workload.Loop {
	return &workload.Loop{
		Dialect: workload.For(o.engine), Interval: interval, First: 1,
		Connect: func(ctx context.Context, host string, owner bool) (workload.Session, error) {
			return o.db.connect(ctx, servers[host], owner)
		},
	}
}
