package conf

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Config is the mariadb section of an agent's configuration.
type Config struct {
	// BinDir contains mariadbd, mariadb-binlog, mariadb-backup and mbstream. Empty searches the standard locations.
	BinDir string `yaml:"bin_dir"`
	// AllowUntestedVersion is a release series, such as "12.3", that is accepted although it is newer than the tested
	// ones. It names one series, so that the next upgrade needs a new decision.
	AllowUntestedVersion string `yaml:"allow_untested_version"`
	// DataDir is the data directory. Its parent needs space for a second copy, because a clone is written next to it and
	// then replaces it. A mount point cannot be replaced.
	DataDir string `yaml:"data_dir"`
	// ConfigFile is the administrator's option file. Empty means the server's default files. Each instance on a host needs
	// its own.
	ConfigFile string `yaml:"config_file"`
	// LogFile is the error log of a server that the agent starts. The default is its log_error, or DataDir + ".log".
	LogFile string `yaml:"log_file"`

	// Listen is the host:port that serves clients and the partner.
	Listen string `yaml:"listen"`
	// ListenAddresses lists further hosts with the port of Listen, separated by commas. The two override bind_address,
	// because the fence must know every address before the server starts.
	ListenAddresses string `yaml:"listen_addresses"`
	// Advertise is the host:port by which the partner reaches this instance; "" is Listen.
	Advertise string `yaml:"advertise"`
	// Socket is the server's socket, by which the agent connects.
	Socket string `yaml:"socket"`
	// OSUser runs the server. The agent runs as root, or as this user.
	OSUser string `yaml:"os_user"`
	// User is the account that the agent uses over the socket. It needs all privileges.
	User string `yaml:"user"`
	// PasswordFile contains that account's password on its first line. Leave it empty for unix_socket authentication or an
	// account without a password.
	PasswordFile string `yaml:"password_file"`

	// ReplicationUser is the account that a mirror uses to connect to its primary. The agent creates it.
	ReplicationUser string `yaml:"replication_user"`
	// ReplicationPasswordFile contains the replication password on its first line. If empty, the agents generate a
	// password and share it.
	ReplicationPasswordFile string `yaml:"replication_password_file"`
	// ReplicationTLS replaces the certificates that the agents exchange.
	ReplicationTLS TLS `yaml:"replication_tls"`

	// MirrorSync is how durable a commit is on the mirror before the primary acknowledges it.
	MirrorSync MirrorSync `yaml:"mirror_sync"`

	Rejoin Rejoin `yaml:"rejoin"`

	// StateFile stores state that must outlive the data directory. The agent sets it. If empty, the state is stored next
	// to the data directory.
	StateFile string `yaml:"-"`

	// Settings override the option files when the agent starts the server.
	Settings map[string]string `yaml:"settings"`
	// Environment applies when the agent starts the server. It overrides the variables saved from an adopted server.
	Environment map[string]string `yaml:"environment"`
}

// MirrorSync is how durable a commit is on the mirror when it is acknowledged to the client.
type MirrorSync string

const (
	// SyncDisk means that the commit is on the mirror's disk. It survives a simultaneous power loss on both hosts.
	SyncDisk MirrorSync = "disk"
	// SyncMemory means that the commit is in the mirror's page cache. It survives the loss of either host, but the latest
	// commits may be lost if both hosts lose power at once.
	SyncMemory MirrorSync = "memory"
)

// TLS configures TLS for the replication connection.
type TLS struct {
	// CA is the CA file that verifies the primary's certificate. If it is empty, the primary's agent sends one.
	CA string `yaml:"ca"`
	// Cert and Key are the mirror's client certificate and key, if the primary requires them.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
}

// Rejoin limits what the agent may do when an instance cannot resume replication with its current data.
type Rejoin struct {
	// AllowClone lets a copy of the primary replace the data directory.
	AllowClone bool `yaml:"allow_clone"`
	// KeepDiverged is how many replaced data directories to keep, newest first. Directories that may hold the only copy
	// of an acknowledged transaction do not count and are never deleted.
	KeepDiverged int `yaml:"keep_diverged"`
	// CloneRate limits the transfer rate of a clone ("100M" is 100 MB/s). Empty means no limit.
	CloneRate string `yaml:"clone_rate"`
}

// Default returns a configuration that lacks only data_dir and listen.
func Default() Config {
	return Config{
		Socket:          "/run/mysqld/mysqld.sock",
		OSUser:          "mysql",
		User:            "root",
		ReplicationUser: "witness_replication",
		MirrorSync:      SyncDisk,
		Rejoin:          Rejoin{AllowClone: true, KeepDiverged: 1},
	}
}

// maxSocketPath is the kernel's limit for a socket path, in bytes, excluding the terminating NUL.
const maxSocketPath = 107

var releaseSeries = regexp.MustCompile(`^\d+\.\d+$`)

// Validate returns an error that lists every problem in the configuration.
func (c Config) Validate() error {
	var problems []error
	fail := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }

	if !filepath.IsAbs(c.DataDir) || filepath.Dir(c.DataDir) == c.DataDir {
		fail("data_dir (%q) must be an absolute path below the root", c.DataDir)
	}
	problems = append(problems, c.validatePaths()...)
	if !filepath.IsAbs(c.Socket) || len(c.Socket) > maxSocketPath {
		fail("socket (%q) must be an absolute path of at most %d bytes", c.Socket, maxSocketPath)
	}
	problems = append(problems, c.validateAddresses()...)
	for _, key := range []struct{ name, value string }{
		{"os_user", c.OSUser}, {"user", c.User}, {"replication_user", c.ReplicationUser},
	} {
		if key.value == "" {
			fail("%s must be set", key.name)
		}
	}
	if c.User == c.ReplicationUser {
		fail("replication_user (%q) must not be the account of the agent", c.ReplicationUser)
	}
	if c.MirrorSync != SyncDisk && c.MirrorSync != SyncMemory {
		fail("mirror_sync (%q) must be %s or %s", c.MirrorSync, SyncDisk, SyncMemory)
	}
	if (c.ReplicationTLS.Cert == "") != (c.ReplicationTLS.Key == "") {
		fail("replication_tls needs cert and key, or neither")
	}
	if c.ReplicationTLS.CA == "" && c.ReplicationTLS.Cert != "" {
		fail("replication_tls.ca must be set for a connection with TLS")
	}
	if c.AllowUntestedVersion != "" && !releaseSeries.MatchString(c.AllowUntestedVersion) {
		fail(`allow_untested_version (%q) must be a release series, such as "12.3"`, c.AllowUntestedVersion)
	}
	if c.Rejoin.KeepDiverged < 0 {
		fail("rejoin.keep_diverged (%d) must be 0 or more", c.Rejoin.KeepDiverged)
	}
	if _, err := ParseRate(c.Rejoin.CloneRate); err != nil {
		fail("rejoin.clone_rate (%q): %w", c.Rejoin.CloneRate, err)
	}
	problems = append(problems, c.validateSettings()...)
	return errors.Join(append(problems, dbuser.CheckEnvironment(c.Environment))...)
}

func (c Config) validatePaths() (problems []error) {
	for _, key := range []struct{ name, path string }{
		{"bin_dir", c.BinDir}, {"config_file", c.ConfigFile}, {"log_file", c.LogFile},
		{"password_file", c.PasswordFile}, {"replication_password_file", c.ReplicationPasswordFile},
		{"replication_tls.ca", c.ReplicationTLS.CA}, {"replication_tls.cert", c.ReplicationTLS.Cert},
		{"replication_tls.key", c.ReplicationTLS.Key},
	} {
		switch {
		case key.path == "":
		case !filepath.IsAbs(key.path):
			problems = append(problems, fmt.Errorf("%s (%q) must be an absolute path", key.name, key.path))
		case filesys.IsWithin(c.DataDir, key.path):
			problems = append(problems, fmt.Errorf("%s (%q) must not be inside data_dir: a clone would replace it",
				key.name, key.path))
		}
	}
	return problems
}

// ListenHosts returns the elements of ListenAddresses.
func (c Config) ListenHosts() []string { return SplitBindAddress(c.ListenAddresses) }

func (c Config) validateAddresses() (problems []error) {
	if err := engine.CheckAddress(c.Listen); err != nil {
		problems = append(problems, fmt.Errorf("listen (%q) must be host:port: %w", c.Listen, err))
	}
	if host, _, err := net.SplitHostPort(c.Listen); err == nil && engine.IsWildcardHost(host) && c.Advertise == "" {
		problems = append(problems,
			fmt.Errorf("listen (%q) is a wildcard address, so advertise must specify the address that "+
				"the partner connects to", c.Listen))
	}
	for _, host := range c.ListenHosts() {
		if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, `:/[]"`) {
			problems = append(problems, fmt.Errorf("listen_addresses: %q must be a name or address, without a port", host))
		}
	}
	if c.Advertise == "" {
		return problems
	}
	if err := engine.CheckAddress(c.Advertise); err != nil {
		problems = append(problems, fmt.Errorf("advertise (%q) must be host:port: %w", c.Advertise, err))
	}
	if host, _, err := net.SplitHostPort(c.Advertise); err == nil && engine.IsWildcardHost(host) {
		problems = append(problems, fmt.Errorf("advertise (%q) must name a host: the partner connects to it", c.Advertise))
	}
	return problems
}

func (c Config) validateSettings() (problems []error) {
	for name := range c.Settings {
		switch {
		case !isPlainName(name):
			problems = append(problems, fmt.Errorf("settings.%s is not a valid setting name", name))
		case slices.Contains(managedSettings(), CanonicalName(name)):
			problems = append(problems,
				fmt.Errorf("settings.%s must not be set: the agent manages it, because the pair's safety "+
					"depends on it", name))
		}
	}
	return problems
}

// ParseRate parses a rate in bytes per second ("100M", "800k", "1G"). Empty yields 0, which means no limit.
func ParseRate(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	factor := int64(0)
	for suffix, size := range map[string]int64{"k": 1000, "M": 1000 * 1000, "G": 1000 * 1000 * 1000} {
		if number, found := strings.CutSuffix(text, suffix); found {
			text = number
			factor = size
		}
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n <= 0 || factor == 0 { // a number without a unit is almost certainly a mistake
		return 0, errors.New("must be an integer followed by k, M or G, such as 100M for 100 MB/s")
	}
	return n * factor, nil
}
