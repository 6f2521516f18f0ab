package conformance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// Defaults of Options.
const (
	DefaultDatabases = 2
	DefaultTimeout   = 2 * time.Minute

	firstEndpointPort = 5022
)

// Action does something to an instance or its network that T-SQL cannot do.
type Action func(ctx context.Context) error

// Server is one scratch instance.
type Server struct {
	// Address is where this program connects, host:port.
	Address string
	// Endpoint is where the other instances reach its mirroring endpoint, host:port. The default is the host of
	// Address with port 5022 for the first server, 5023 for the second and 5024 for the third.
	Endpoint string
	// BackupDir is a directory that the first two instances share, as this one names it.
	BackupDir string
	// Start starts the instance. It is repeated until the instance accepts logins. Without it the instance is never
	// stopped.
	Start Action
	// Kill kills the instance's process. The default is SHUTDOWN WITH NOWAIT.
	Kill Action
}

// Options describe a run.
type Options struct {
	// Servers are the primary, the mirror and optionally the witness or configuration-only replica.
	Servers []Server
	// Login holds the sysadmin login and the TLS settings, which apply to all servers.
	// Its other fields keep their defaults.
	Login sqlserver.Config
	// ExistingEndpoints uses the instances' mirroring endpoints, and leaves them started, instead of creating any.
	ExistingEndpoints bool
	// Cut silently drops all packets between the endpoints of the first two instances, and Heal undoes that.
	Cut, Heal Action
	// Only and Skip select checks by name, by the name's part before the slash, or by the tag link-cut.
	Only, Skip []string
	// Databases is how many databases are mirrored.
	Databases int
	// Timeout bounds each step of a check, such as a restart or seeding.
	Timeout time.Duration
	// Second is how long a second of the servers' timeouts and leases takes: 0, except for a fake that runs faster.
	Second time.Duration
	// Transcript is the file to write. Its name gets the prefix real- or fake-.
	Transcript string
	// Output gets the progress and the results.
	Output io.Writer
}

// withDefaults fills in the endpoints and the length of a second.
func (o Options) withDefaults() Options {
	o.Servers = slices.Clone(o.Servers)
	for i, s := range o.Servers {
		if host, _, err := net.SplitHostPort(s.Address); err == nil && s.Endpoint == "" {
			o.Servers[i].Endpoint = net.JoinHostPort(host, strconv.Itoa(firstEndpointPort+i))
		}
	}
	if o.Second == 0 {
		o.Second = time.Second
	}
	return o
}

func (o Options) validate() error {
	var problems []error
	add := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if n := len(o.Servers); n < 2 || n > 3 {
		add("give --server two or three times, not %d", n)
	}
	for i, s := range o.Servers {
		sameEndpoint := func(other Server) bool { return strings.EqualFold(other.Endpoint, s.Endpoint) }
		if err := engine.CheckAddress(s.Address); err != nil {
			add("--server %q must be host:port: %w", s.Address, err)
		} else if err := engine.CheckAddress(s.Endpoint); err != nil {
			add("--endpoint %q must be host:port: %w", s.Endpoint, err)
		} else if err := o.adminConfig(s.Address).Validate(sqlserver.ModeRescue); err != nil {
			add("settings for %s: %w", s.Address, err)
		} else if slices.ContainsFunc(o.Servers[:i], sameEndpoint) {
			add("--endpoint %s is given twice; each instance needs its own", s.Endpoint)
		}
	}
	if (o.Cut == nil) != (o.Heal == nil) {
		add("give both --cut-command and --heal-command, or neither")
	}
	if o.Databases < 1 {
		add("--databases (%d) must be at least 1", o.Databases)
	}
	if o.Timeout <= 0 {
		add("--timeout (%v) must be more than 0", o.Timeout)
	}
	for _, selector := range slices.Concat(o.Only, o.Skip) {
		if !slices.ContainsFunc(allChecks(), func(c check) bool { return c.matches(selector) }) {
			add("no check is called %q; --list shows them", selector)
		}
	}
	if len(problems) == 0 && len(o.selectedChecks()) == 0 {
		add("--only and --skip leave no check to run")
	}
	return errors.Join(problems...)
}

// adminConfig returns the sysadmin's configuration for the instance at address.
func (o Options) adminConfig(address string) sqlserver.Config {
	c := o.Login
	c.Listen = address
	remote := sqlserver.RemoteConfig{
		Certificate: c.Certificate, Fingerprints: c.Fingerprints, TrustServerCertificate: c.TrustServerCertificate,
	}
	c.Partner = remote
	c.ConfigurationReplicaTLS = remote
	return c
}

func (o Options) selectedChecks() []check {
	return slices.DeleteFunc(allChecks(), func(c check) bool {
		return (len(o.Only) > 0 && !slices.ContainsFunc(o.Only, c.matches)) || slices.ContainsFunc(o.Skip, c.matches)
	})
}
