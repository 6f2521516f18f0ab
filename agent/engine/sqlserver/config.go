package sqlserver

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/internal/configfile"
)

// Config is the sqlserver section of an agent's configuration. Which fields apply depends on the engine:
// sqlserver-mirroring, sqlserver-ag or sqlserver-rescue.
type Config struct {
	// Listen is where clients reach the instance on this host, host:port; it is what the agent's fence guards.
	Listen string `yaml:"listen"`
	// Advertise is where clients and the partner's agent reach it; "" is Listen.
	Advertise string `yaml:"advertise"`
	// Connect is where this agent connects, host:port; "" is Listen, on the loopback if Listen is a wildcard
	// address.
	Connect string `yaml:"connect"`

	// User is the login of deploy/sqlserver/create-login.sql. On Windows it may be empty: then the agent logs in as
	// the account that its service runs as.
	User string `yaml:"user"`
	// PasswordFile holds the login's password; it is read again for every new connection.
	PasswordFile string `yaml:"password_file"`
	// PasswordEnv names an environment variable that holds it instead.
	PasswordEnv string `yaml:"password_env"`
	// Encrypt is strict (TDS 8, from SQL Server 2022 on), true, false (only the login) or disable. The last two apply
	// only to this host's instance on the loopback; any other connection is encrypted as with true.
	Encrypt string `yaml:"encrypt"`
	// Certificate is a PEM file of the CA that signed the server's certificate, or of that certificate itself; "" is
	// the system's CAs. If none of Certificate, ServerName and Fingerprints is set and Encrypt is not strict, a
	// connection that stays on this host accepts any certificate, as a stock server's self-signed one requires.
	Certificate string `yaml:"certificate"`
	// ServerName is the name that the certificate must have; "" is the host that is dialed.
	ServerName string `yaml:"server_name"`
	// Fingerprints are SHA-256 fingerprints. If there are any, exactly these certificates are accepted.
	Fingerprints []string `yaml:"fingerprints"`
	// TrustServerCertificate encrypts without verifying, also to another host: anyone who intercepts the
	// connection gets the password.
	TrustServerCertificate bool `yaml:"trust_server_certificate"`
	// ServerSPN is the instance's service principal name, for Windows authentication; "" is MSSQLSvc/host:port.
	ServerSPN string `yaml:"server_spn"`
	// Partner has the same keys for the partner's instance. With none set, the agent also accepts the certificate that
	// the partner's agent reports.
	Partner RemoteConfig `yaml:"partner"`

	// Databases lists the databases that fail over together, in order. Empty means all mirrored databases of the
	// instance, sorted by name. sqlserver-ag uses the group's databases instead.
	Databases []string `yaml:"databases"`
	// Sets labels groups of databases for display, such as User: [rtcab, rtcxds, rtcshared].
	Sets map[string][]string `yaml:"sets"`
	// Exclude lists databases to leave out.
	Exclude []string `yaml:"exclude"`
	// Probe lists databases in which the agent writes one row every five seconds, to verify that their disks
	// accept writes. deploy/sqlserver/create-login.sql creates the table. Empty disables the probe.
	Probe []string `yaml:"probe"`

	// HealthLevel is the failure-condition level for sp_server_diagnostics, as in availability groups: 1 process
	// exit, 2 also no response, 3 also errors of the component system, 4 also resource, 5 also query_processing. A
	// condition counts only while the mirror is synchronized, and only if it lasts for several leases.
	HealthLevel int `yaml:"health_level"`

	// Group is the availability group's name (sqlserver-ag).
	Group string `yaml:"group"`
	// Groups names several groups that fail over together, in place of Group.
	Groups []string `yaml:"groups"`
	// ConfigurationReplica is where the agent logs in to the configuration-only replica, host:port; "" is the host of
	// its ENDPOINT_URL and port 1433 (sqlserver-ag).
	ConfigurationReplica string `yaml:"configuration_replica"`
	// ConfigurationReplicaTLS verifies that instance. No agent runs beside it that could report its certificate.
	ConfigurationReplicaTLS RemoteConfig `yaml:"configuration_replica_tls"`
	// WriteLease is the write lease that the group was created with (sqlserver-ag, SQL Server 2019 and later); 0 is
	// none.
	WriteLease time.Duration `yaml:"write_lease"`
	// Policy is strict or bounded (sqlserver-mirroring). When the primary's host is lost, strict waits for an operator;
	// bounded promotes the mirror without proof of zero data loss, and reports the maximum loss in seconds.
	Policy string `yaml:"policy"`

	Service service.Config `yaml:"service"`
	Rescue  RescueConfig   `yaml:"rescue"`
	Target  TargetConfig   `yaml:"target"`

	// StateFile is the path of the engine's persistent state. The agent sets it.
	StateFile string `yaml:"-"`
	// Recorder, if set, gets every statement of every client made from this configuration.
	Recorder *transcript.Recorder `yaml:"-"`

	relay *certificateRelay // set by NewInstance, and shared by the clients made from Instance.Config
}

// RescueConfig controls the replacement of SQL Server's own witness (sqlserver-rescue).
type RescueConfig struct {
	// Witness is the preferred witness, TCP://host:port; "" is the one that the sessions had at the agent's first
	// poll.
	Witness string `yaml:"witness"`
	// Spares are witnesses that may take its place, in the order in which they are tried. Each is a SQL Server
	// instance with a mirroring endpoint for the role WITNESS that lets both partners connect.
	Spares []string `yaml:"spares"`
	// Patience is how long the witness must be disconnected before it is removed.
	Patience time.Duration `yaml:"patience"`
	// ReturnAfter is how long the preferred witness must be reachable before it is restored.
	ReturnAfter time.Duration `yaml:"return_after"`
}

// TargetConfig holds the RTO and RPO above which the engine warns.
type TargetConfig struct {
	Recovery time.Duration `yaml:"recovery"` // time until the mirror would accept writes (RTO)
	Point    time.Duration `yaml:"point"`    // age of the unsent transaction log (RPO)
}

// The policies of sqlserver-mirroring.
const (
	PolicyBounded = "bounded"
	PolicyStrict  = "strict"
)

// The values of Config.Encrypt.
const (
	encryptStrict  = "strict"
	encryptTrue    = "true"
	encryptFalse   = "false"
	encryptDisable = "disable"
)

// Default returns the default configuration.
func Default() Config {
	return Config{
		Encrypt: encryptTrue,
		Policy:  PolicyStrict, HealthLevel: LevelSystem,
		Rescue: RescueConfig{Patience: 10 * time.Second, ReturnAfter: 10 * time.Minute},
		Target: TargetConfig{Recovery: 5 * time.Minute, Point: 5 * time.Minute},
	}
}

// NormalizeEnums normalizes the spelling of enumerated values.
func (c *Config) NormalizeEnums() {
	c.Encrypt = configfile.MatchWord(c.Encrypt, encryptStrict, encryptTrue, encryptFalse, encryptDisable)
	c.Policy = configfile.MatchWord(c.Policy, PolicyBounded, PolicyStrict)
}

// Address returns the address at which others reach the instance.
func (c Config) Address() string {
	if c.Advertise != "" {
		return c.Advertise
	}
	return c.Listen
}

// ConnectAddress returns the address to which the agent connects.
func (c Config) ConnectAddress() string {
	if c.Connect != "" {
		return c.Connect
	}
	host, port, err := net.SplitHostPort(c.Listen)
	if err == nil && engine.IsWildcardHost(host) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return c.Listen
}

// GroupNames returns the availability groups that fail over together.
func (c Config) GroupNames() []string {
	if c.Group != "" {
		return []string{c.Group}
	}
	return slices.Clone(c.Groups)
}

// InUnit reports whether a database is in the failover unit: the databases that fail over together.
func (c Config) InUnit(database string) bool {
	if slices.ContainsFunc(c.Exclude, sameName(database)) {
		return false
	}
	return len(c.Databases) == 0 || slices.ContainsFunc(c.Databases, sameName(database))
}

// SetsOf returns the names of the sets that a database is in, sorted.
func (c Config) SetsOf(database string) []string {
	var sets []string
	for set, databases := range c.Sets {
		if slices.ContainsFunc(databases, sameName(database)) {
			sets = append(sets, set)
		}
	}
	slices.Sort(sets)
	return sets
}

// Validate returns all errors in the configuration for a mode.
func (c Config) Validate(mode Mode) error {
	var errs []error
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	errs = append(errs, c.validateAddresses()...)
	errs = append(errs, c.validateLogin()...)
	errs = append(errs, c.validateDatabases(mode)...)
	switch mode {
	case ModeMirroring:
		if c.Policy != PolicyBounded && c.Policy != PolicyStrict {
			addError("policy (%q) must be bounded or strict", c.Policy)
		}
	case ModeAvailability:
		errs = append(errs, c.validateGroups()...)
		if c.WriteLease < 0 || c.WriteLease%time.Second != 0 {
			addError("write_lease (%v) must be whole seconds, as the group was created with; 0 is none", c.WriteLease)
		}
	case ModeRescue:
		errs = append(errs, c.Rescue.validate()...)
	default:
		addError("mode %d is none of mirroring, availability group and rescue", mode)
	}
	if mode != ModeRescue {
		if err := c.Service.Validate(); err != nil {
			addError("service: %w", err)
		}
	}
	if c.HealthLevel < LevelDown || c.HealthLevel > LevelProcessing {
		addError("health_level (%d) must be from 1 (process exit only) to 5", c.HealthLevel)
	}
	if c.Target.Recovery <= 0 || c.Target.Point <= 0 {
		addError("target.recovery (%v) and target.point (%v) must be more than 0", c.Target.Recovery, c.Target.Point)
	}
	return errors.Join(errs...)
}

func (c Config) validateAddresses() (errs []error) {
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	for _, a := range []struct{ key, address string }{
		{"listen", c.Listen}, {"advertise", c.Advertise}, {"connect", c.Connect},
		{"configuration_replica", c.ConfigurationReplica},
	} {
		if err := engine.CheckAddress(a.address); err != nil && (a.key == "listen" || a.address != "") {
			addError("%s (%q) must be host:port, also for a named instance, which needs a fixed port: %w", a.key, a.address, err)
		}
	}
	if host, _, err := net.SplitHostPort(c.Advertise); err == nil && engine.IsWildcardHost(host) {
		addError("advertise (%q) must name a host: the partner's agent connects to it", c.Advertise)
	}
	if host, _, err := net.SplitHostPort(c.Listen); err == nil && engine.IsWildcardHost(host) && c.Advertise == "" {
		addError("listen (%q) is a wildcard address, so advertise must be set to the address that other hosts use", c.Listen)
	}
	return errs
}

func (c Config) validateLogin() (errs []error) {
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	switch {
	case c.User == "" && runtime.GOOS != "windows":
		addError("user must name a login of the SQL Server (deploy/sqlserver/create-login.sql creates one)")
	case c.User == "" && (c.PasswordFile != "" || c.PasswordEnv != ""):
		addError("user is empty, so the agent logs in as its Windows account: leave password_file and password_env empty")
	case c.User != "" && (c.PasswordFile == "") == (c.PasswordEnv == ""):
		addError("exactly one of password_file and password_env must be set")
	}
	if c.PasswordFile != "" && !filepath.IsAbs(c.PasswordFile) {
		addError("password_file (%q) must be an absolute path", c.PasswordFile)
	}
	errs = append(errs, c.localIdentity().validate("")...)
	errs = append(errs, serverIdentity(c.Partner).validate("partner.")...)
	errs = append(errs, serverIdentity(c.ConfigurationReplicaTLS).validate("configuration_replica_tls.")...)
	if !slices.Contains([]string{encryptStrict, encryptTrue, encryptFalse, encryptDisable}, c.Encrypt) {
		addError("encrypt (%q) must be strict, true, false or disable", c.Encrypt)
	}
	return errs
}

func (c Config) validateGroups() (errs []error) {
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	switch {
	case c.Group == "" && len(c.Groups) == 0:
		addError("group must name the availability group, or groups several that fail over together")
	case c.Group != "" && len(c.Groups) > 0:
		addError("group and groups are both set: put all names into groups")
	}
	for i, group := range c.Groups {
		switch {
		case strings.TrimSpace(group) == "":
			addError("groups has an empty name")
		case slices.ContainsFunc(c.Groups[:i], sameName(group)):
			addError("groups names %s twice", group)
		}
	}
	return errs
}

func (c Config) validateDatabases(mode Mode) (errs []error) {
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if mode == ModeAvailability && len(c.Databases)+len(c.Exclude) > 0 {
		addError("databases and exclude must be empty: an availability group moves as a whole")
	}
	for i, database := range c.Databases {
		switch {
		case database == "":
			addError("databases has an empty name")
		case slices.ContainsFunc(c.Databases[:i], sameName(database)):
			addError("databases names %s twice", database)
		case slices.ContainsFunc(c.Exclude, sameName(database)):
			addError("%s is in databases and in exclude", database)
		}
	}
	for set, databases := range c.Sets {
		for _, database := range databases {
			if len(c.Databases) > 0 && !c.InUnit(database) && !slices.ContainsFunc(c.Exclude, sameName(database)) {
				addError("sets.%s names %s, which is not in databases", set, database)
			}
		}
	}
	return errs
}

func (r RescueConfig) validate() (errs []error) {
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	for i, address := range r.Spares {
		if _, err := DialAddress(address); err != nil {
			addError("rescue.spares: %w", err)
		}
		if SamePartnerAddress(address, r.Witness) {
			addError("rescue.spares names the witness itself (%s)", address)
		}
		if slices.ContainsFunc(r.Spares[:i], func(s string) bool { return SamePartnerAddress(s, address) }) {
			addError("rescue.spares names %s twice", address)
		}
	}
	if r.Witness != "" {
		if _, err := DialAddress(r.Witness); err != nil {
			addError("rescue.witness: %w", err)
		}
	}
	if r.Patience < time.Second {
		addError("rescue.patience (%v) must be at least 1s: a witness should not be replaced just because it restarts",
			r.Patience)
	}
	if r.ReturnAfter < r.Patience {
		addError("rescue.return_after (%v) must not be less than rescue.patience (%v), or a flapping witness would be "+
			"removed and restored repeatedly", r.ReturnAfter, r.Patience)
	}
	return errs
}
