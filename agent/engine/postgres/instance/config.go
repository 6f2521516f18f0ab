package instance

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Config is the postgres section of an agent's configuration.
type Config struct {
	// BinDir contains postgres, pg_basebackup, pg_rewind and pg_controldata. The default is
	// /usr/lib/postgresql/VERSION/bin or /usr/pgsql-VERSION/bin for the data's version, or for the newest version
	// if there is no data.
	BinDir string `yaml:"bin_dir"`
	// DataDir is the instance's data directory. Its parent must be writable for OSUser, with room for a
	// second copy: a clone is made beside it and then takes its place. It must not be a mount point.
	DataDir string `yaml:"data_dir"`
	// ConfigFile is the administrator's configuration; "" is postgresql.conf in the data directory
	// (Debian keeps it in /etc/postgresql/VERSION/CLUSTER). One include line is appended to it.
	ConfigFile string `yaml:"config_file"`
	// LogFile receives the server's standard error. The default is DataDir + ".log". It must be outside the data
	// directory, where a clone or rewind would replace it with the partner's.
	LogFile string `yaml:"log_file"`

	// Listen is the host:port that serves clients and the partner.
	Listen string `yaml:"listen"`
	// Advertise is the host:port by which the partner reaches this instance; "" is Listen.
	Advertise string `yaml:"advertise"`
	// SocketDir holds the socket by which the agent connects.
	SocketDir string `yaml:"socket_dir"`
	// ListenAddresses and SocketDirs are the server's listen_addresses and unix_socket_directories. The host of Listen,
	// and SocketDir, are added if they are missing.
	ListenAddresses string `yaml:"listen_addresses"`
	SocketDirs      string `yaml:"socket_dirs"`
	// OSUser runs the server. The agent runs as root, or as this user.
	OSUser string `yaml:"os_user"`
	// Superuser is the role that the agent uses over the socket. Peer or trust authentication is sufficient.
	Superuser string `yaml:"superuser"`
	// Database is the database that the agent connects to, locally and, before a rewind, on the partner.
	Database string `yaml:"database"`

	// ReplicationUser is the role that a mirror uses to connect to its primary. It is the same on both hosts.
	ReplicationUser string `yaml:"replication_user"`
	// ReplicationPassfile is a libpq password file, readable for OSUser only; "" if none is needed.
	ReplicationPassfile string `yaml:"replication_passfile"`
	// ReplicationTLS holds libpq's settings for these connections: sslmode, sslrootcert, sslcert, sslkey. An sslmode
	// replaces the agent's own verification of the partner.
	ReplicationTLS map[string]string `yaml:"replication_tls"`

	Rejoin Rejoin `yaml:"rejoin"`
	// BackupSlots names physical replication slots, such as Barman's, that a standby copies from its primary.
	BackupSlots []string `yaml:"backup_slots"`
	// AllowedLibraries lists what "pair configure" may add to shared_preload_libraries.
	AllowedLibraries []string `yaml:"allowed_libraries"`

	// StateFile stores the mirror's high-water mark. It is outside DataDir so that a restored older disk is detected. The
	// agent sets it; "" stores nothing.
	StateFile string `yaml:"-"`

	// Settings override postgresql.conf when the agent starts the server.
	Settings map[string]string `yaml:"settings"`
	// Environment is given to the server and its programs. It overrides the file "environment" beside postgresql.conf
	// and the variables that an adopted server had.
	Environment map[string]string `yaml:"environment"`
}

// Rejoin limits what an instance may do to become a standby again if it cannot simply stream.
type Rejoin struct {
	// AllowRewind lets pg_rewind discard changes that the primary lacks.
	AllowRewind bool `yaml:"allow_rewind"`
	// AllowClone lets pg_basebackup replace the data directory.
	AllowClone bool `yaml:"allow_clone"`
	// KeepDiverged is how many replaced data directories stay beside the new one, newest first, so
	// that transactions which only they hold can be looked up. 0 deletes them.
	KeepDiverged int `yaml:"keep_diverged"`
	// CloneRate limits the transfer rate of pg_basebackup ("100M" is 100 MB/s). Empty means no limit.
	CloneRate string `yaml:"clone_rate"`
	// CloneCommand is a shell command that restores a base backup into the empty directory $PGDATA. A clone tries it
	// before pg_basebackup.
	CloneCommand string `yaml:"clone_command"`
}

// Default returns a configuration that lacks only data_dir and listen.
func Default() Config {
	return Config{
		SocketDir:       "/var/run/postgresql",
		OSUser:          "postgres",
		Superuser:       "postgres",
		Database:        "postgres",
		ReplicationUser: "witness_replication",
		Rejoin:          Rejoin{AllowRewind: true, AllowClone: true, KeepDiverged: 1},

		AllowedLibraries: []string{"auto_explain", "pg_prewarm", "pg_stat_statements", "pg_trgm"},
	}
}

// ListenHosts returns the elements of ListenAddresses.
func (c Config) ListenHosts() []string { return pgconf.SplitList(c.ListenAddresses) }

// Validate returns all errors in the configuration.
func (c Config) Validate() error {
	var wrong []error
	report := func(format string, args ...any) { wrong = append(wrong, fmt.Errorf(format, args...)) }

	if !filepath.IsAbs(c.DataDir) || filepath.Dir(c.DataDir) == c.DataDir {
		report("data_dir (%q) must be an absolute path below the root", c.DataDir)
	}
	for key, path := range map[string]string{
		"bin_dir": c.BinDir, "config_file": c.ConfigFile, "log_file": c.LogFile,
		"replication_passfile": c.ReplicationPassfile,
	} {
		if path != "" && !filepath.IsAbs(path) {
			report("%s (%q) must be an absolute path", key, path)
		}
	}
	if c.ReplicationPassfile != "" && filesys.IsWithin(c.DataDir, c.ReplicationPassfile) {
		report("replication_passfile (%q) must not be inside data_dir: a clone would replace it", c.ReplicationPassfile)
	}
	if c.LogFile != "" && filesys.IsWithin(c.DataDir, c.LogFile) {
		report("log_file (%q) must not be inside data_dir: a clone would replace it", c.LogFile)
	}
	if !filepath.IsAbs(c.SocketDir) || len(c.SocketDir) > 90 {
		report("socket_dir (%q) must be an absolute path of at most 90 bytes, so that the socket's path fits the "+
			"kernel's limit", c.SocketDir)
	}
	for key, address := range map[string]string{"listen": c.Listen, "advertise": c.Advertise} {
		if err := engine.CheckAddress(address); err != nil && (key == "listen" || address != "") {
			report("%s (%q) must be host:port: %w", key, address, err)
		}
	}
	if host, _, err := net.SplitHostPort(c.Advertise); err == nil && (host == "" || host == "*") {
		report("advertise (%q) must name a host: the partner connects to it", c.Advertise)
	}
	if host, _, err := net.SplitHostPort(c.Listen); err == nil && engine.IsWildcardHost(host) && c.Advertise == "" {
		report("listen (%q) is a wildcard address, so advertise must specify the address that the partner connects to",
			c.Listen)
	}
	for key, value := range map[string]string{
		"os_user": c.OSUser, "superuser": c.Superuser, "database": c.Database,
		"replication_user": c.ReplicationUser,
	} {
		if value == "" {
			report("%s must be set", key)
		}
	}
	wrong = slices.Concat(wrong, c.validateMaps(), c.validateLists())
	wrong = append(wrong, dbuser.CheckEnvironment(c.Environment))
	if c.Rejoin.KeepDiverged < 0 {
		report("rejoin.keep_diverged (%d) must be 0 or more", c.Rejoin.KeepDiverged)
	}
	return errors.Join(wrong...)
}

func (c Config) validateMaps() (wrong []error) {
	for name := range c.ReplicationTLS {
		if !slices.Contains([]string{"sslmode", "sslrootcert", "sslcert", "sslkey"}, name) {
			wrong = append(wrong, fmt.Errorf("replication_tls.%s is not one of sslmode, sslrootcert, "+
				"sslcert, sslkey", name))
		}
	}
	for name := range c.Settings {
		if slices.Contains(pgconf.ManagedSettings(), strings.ToLower(name)) {
			wrong = append(wrong, fmt.Errorf("settings.%s must not be set: the agent manages it, because the pair's safety "+
				"depends on it", name))
		}
		if !pgconf.PlainName(name) {
			wrong = append(wrong, fmt.Errorf("settings.%s is not a valid setting name", name))
		}
	}
	return wrong
}

var (
	slotName    = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`)
	libraryName = regexp.MustCompile(`^\w[-\w]*$`)
)

// IsLibraryName reports whether name is a library without a directory or an extension.
func IsLibraryName(name string) bool { return libraryName.MatchString(name) }

func (c Config) validateLists() (wrong []error) {
	for _, host := range c.ListenHosts() {
		if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, `:/[]" `) {
			wrong = append(wrong, fmt.Errorf("listen_addresses: %q must be a name or address, without a port", host))
		}
	}
	for _, name := range c.BackupSlots {
		if !slotName.MatchString(name) || strings.HasPrefix(name, pgconf.ReceiverPrefix) {
			wrong = append(wrong, fmt.Errorf("backup_slots: %q must have up to 63 lower-case letters, digits and "+
				"underscores, and must not begin with a digit or %s", name, pgconf.ReceiverPrefix))
		}
	}
	for _, name := range c.AllowedLibraries {
		if !IsLibraryName(name) {
			wrong = append(wrong, fmt.Errorf("allowed_libraries: %q must be a plain name, such as pgaudit", name))
		}
	}
	return wrong
}
