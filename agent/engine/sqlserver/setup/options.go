// Package setup prepares a SQL Server instance for the agent, for "witness-agent setup".
//
// [NewPlan] reads the instance and decides; it changes nothing, so a refusal or a dry run leaves no trace. [Plan.Apply]
// creates the agent's login. Groups and mirroring sessions involve several hosts and restarts, so the plan only has the
// steps that create them, for the administrator to run.
package setup

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
)

const (
	// DefaultLogin is the agent's login, as in the sample configuration.
	DefaultLogin = "witness-agent"
	// AdminPasswordEnv is the environment variable that may hold the administrator's password.
	AdminPasswordEnv = "WITNESS_SQL_ADMIN_PASSWORD" //nolint:gosec // a name, not a password

	passwordFileName = "sqlserver.password"
	defaultGroup     = "ag1"
	// defaultWriteLease outlasts a restart of the agent while the group is created.
	defaultWriteLease = 30 * time.Second
)

// Options holds the administrator's choices. Zero values leave the choice to setup.
type Options struct {
	// Instance is the name of an installed instance, or host:port.
	Instance string
	// Service is the systemd unit or the Windows service.
	Service string
	Mode    sqlserver.Mode

	// AdminUser is a member of sysadmin: sa by default, or on Windows the current account if no password is given.
	AdminUser, AdminPasswordFile string
	// AskPassword prompts for the password of a login; nil without a terminal.
	AskPassword func(login string) (string, error)

	Login, PasswordFile string
	// ResetPassword allows changing the password of a login that exists, and enabling it.
	ResetPassword bool
	// WindowsLogins are the accounts of the agents. They replace the SQL login.
	WindowsLogins []string

	Groups, Databases, Probe, Spares []string
	WriteLease                       *time.Duration
	// Address is the name by which the others reach this host. Partner and ConfigurationReplica are host or host:port.
	Address, Partner, ConfigurationReplica string
	// ReplicaCertificate and TrustServerCertificate control how the configuration-only instance is verified.
	ReplicaCertificate     string
	TrustServerCertificate bool

	// Second marks the host that receives the copy. It takes the first host's password and never generates one.
	Second bool
	// LoginOnly plans nothing but the login, as the configuration-only instance needs it.
	LoginOnly bool

	Windows   bool
	ConfigDir string // where the password file goes
	// Find lists the installed instances.
	Find func() ([]service.Installed, error)
}

// UsageError is a refusal that the administrator resolves with other flags.
type UsageError struct{ error }

func usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// locateInstance returns the selected instance.
func (o Options) locateInstance() (service.Installed, error) {
	if host, portText, err := net.SplitHostPort(o.Instance); err == nil {
		return o.byAddress(host, portText)
	}
	all, err := o.Find()
	if err != nil {
		return service.Installed{}, err
	}
	var names []string
	for _, i := range all {
		names = append(names, i.Name)
	}
	at := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, o.Instance) })
	switch {
	case len(all) == 0:
		return service.Installed{}, usagef("no SQL Server instance was found on this host: install one, or give its " +
			"address with --instance HOST:PORT")
	case o.Instance == "" && len(all) == 1:
		at = 0
	case at < 0:
		return service.Installed{}, usagef("this host has the instances %s: choose one with --instance",
			strings.Join(names, ", "))
	}
	i := all[at]
	if _, port := i.Listen(); port == 0 {
		return i, fmt.Errorf("instance %s has TCP disabled or no fixed port. Choose a free port, and run as "+
			"administrator (this restarts the instance):\n  %s", i.Name,
			strings.Join(i.PortCommands(service.DefaultPort), "\n  "))
	}
	i.Service = cmp.Or(o.Service, i.Service)
	return i, nil
}

// byAddress describes an instance that was named by its address, such as one in a container.
func (o Options) byAddress(host, portText string) (service.Installed, error) {
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 {
		return service.Installed{}, usagef("--instance %s must be an instance's name, or host:port", o.Instance)
	}
	i := service.Installed{Service: cmp.Or(o.Service, service.Unit), Port: int(port), AllAddresses: true}
	if o.Windows {
		i.Service = cmp.Or(o.Service, service.DefaultName)
	}
	if host != "" && host != "localhost" && host != "127.0.0.1" {
		i.AllAddresses = false
		i.Addresses = []service.Address{{IP: host, Enabled: true, Port: i.Port}}
	}
	return i, nil
}

// baseConfig returns the part of a new configuration that does not depend on the instance's state.
func (o Options) baseConfig(i service.Installed) (sqlserver.Config, error) {
	c := sqlserver.Default()
	host, port := i.Listen()
	c.Listen = net.JoinHostPort(host, strconv.Itoa(port))
	c.Advertise = net.JoinHostPort(o.Address, strconv.Itoa(port))
	c.Probe = o.Probe
	c.Rescue.Spares = o.Spares
	c.ConfigurationReplicaTLS.TrustServerCertificate = o.TrustServerCertificate
	c.ConfigurationReplicaTLS.Certificate = o.ReplicaCertificate
	if o.LoginOnly { // which may be for that instance, on another host
		c.Certificate = o.ReplicaCertificate
		c.TrustServerCertificate = o.TrustServerCertificate
	}
	if o.ConfigurationReplica != "" {
		c.ConfigurationReplica = WithPort(o.ConfigurationReplica, strconv.Itoa(service.DefaultPort))
	}
	if o.Windows {
		c.Service.WindowsService = i.Service
	} else {
		c.Service.Unit = i.Service
	}
	if len(o.WindowsLogins) > 0 {
		return c, nil
	}
	path, err := filepath.Abs(cmp.Or(o.PasswordFile, filepath.Join(o.ConfigDir, passwordFileName)))
	c.User = cmp.Or(o.Login, DefaultLogin)
	c.PasswordFile = path
	return c, err
}

// WithPort adds a port to an address that has none.
func WithPort(address, port string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), port)
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(WithPort(address, "0")) // WithPort makes it well-formed
	return host
}
