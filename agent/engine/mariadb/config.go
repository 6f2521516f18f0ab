package mariadb

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Config is the mariadb section of an agent's configuration.
type Config struct {
	// BinDir holds mariadbd, mariadb-binlog, mariadb-backup and mbstream; "" takes them from where packages put
	// them.
	BinDir string `yaml:"bin_dir"`
	// DataDir is the instance's data directory. Its parent must have room for a second copy: a clone is made beside it
	// and then takes its place, also if the directory itself is a mount point.
	DataDir string `yaml:"data_dir"`
	// ConfigFile is the administrator's option file; "" stands for those that the server reads by itself. Each of several
	// instances on one host needs its own.
	ConfigFile string `yaml:"config_file"`
	// LogFile takes what a server that the agent starts writes to its standard error; "" is DataDir + ".log".
	LogFile string `yaml:"log_file"`

	// Listen is the host:port that serves clients and the partner.
	Listen string `yaml:"listen"`
	// Advertise is the host:port by which the partner reaches this instance; "" is Listen.
	Advertise string `yaml:"advertise"`
	// Socket is the server's socket, by which the agent connects.
	Socket string `yaml:"socket"`
	// OSUser runs the server. The agent runs as root, or as this user.
	OSUser string `yaml:"os_user"`
	// User is the account as which the agent connects over the socket. It may do everything.
	User string `yaml:"user"`
	// PasswordFile holds that account's password in its first line; "" if the socket tells who connects, or none is
	// needed.
	PasswordFile string `yaml:"password_file"`

	// ReplicationUser is the account as which a mirror connects to its primary. The agent makes it.
	ReplicationUser string `yaml:"replication_user"`
	// ReplicationPasswordFile holds its password in its first line; "" lets the agents make one up and share it.
	ReplicationPasswordFile string `yaml:"replication_password_file"`
	// ReplicationTLS protects the connection of the mirror to its primary.
	ReplicationTLS TLS `yaml:"replication_tls"`

	// MirrorSync is what a mirror has done with a commit before the primary acknowledges it.
	MirrorSync MirrorSync `yaml:"mirror_sync"`

	Rejoin Rejoin `yaml:"rejoin"`

	// StateFile is where the engine keeps what must outlive the data directory. Set by the agent; "" keeps it beside
	// the data directory.
	StateFile string `yaml:"-"`

	// Settings are given to a server that the agent starts, over what the option files say.
	Settings map[string]string `yaml:"settings"`
	// Environment is given to a server that the agent starts, over the variables of the server that it took over.
	Environment map[string]string `yaml:"environment"`
}

// MirrorSync names how safe a commit is on the mirror when a client hears of it.
type MirrorSync string

const (
	// SyncDisk says that it is on the mirror's disk. No acknowledged commit is lost if both hosts lose power at once.
	SyncDisk MirrorSync = "disk"
	// SyncMemory says that the mirror's operating system has it. None is lost if one host is, whichever; if both lose
	// power within the same moments, the last ones may be.
	SyncMemory MirrorSync = "memory"
)

// TLS is how a mirror connects to its primary.
type TLS struct {
	// CA is the file of the authority that the primary's certificate must come from; "" connects without TLS.
	CA string `yaml:"ca"`
	// Cert and Key are the mirror's own, if the primary asks for them.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
}

// Rejoin says how far an instance may go to follow a primary again, after attaching as it is.
type Rejoin struct {
	// AllowClone lets a copy of the primary replace the data directory.
	AllowClone bool `yaml:"allow_clone"`
	// KeepDiverged is how many replaced data directories stay beside the new one, newest first, so that transactions
	// which only they hold can be looked up. 0 deletes them.
	KeepDiverged int `yaml:"keep_diverged"`
	// CloneRate limits what a clone reads of the primary in a second ("100M" is 100 MB/s); "" does not.
	CloneRate string `yaml:"clone_rate"`
}

// Default is a configuration that lacks only data_dir and listen.
func Default() Config {
	return Config{
		Socket:          "/run/mysqld/mysqld.sock",
		OSUser:          "mysql",
		User:            "root",
		ReplicationUser: "witness_replication",
		MirrorSync:      SyncMemory,
		Rejoin:          Rejoin{AllowClone: true, KeepDiverged: 1},
	}
}

// maxSocketPath is what the kernel allows for a socket's name, less its final zero.
const maxSocketPath = 107

// Validate says in sentences what is wrong with a configuration.
func (c Config) Validate() error {
	var wrong []error
	say := func(format string, args ...any) { wrong = append(wrong, fmt.Errorf(format, args...)) }

	if !filepath.IsAbs(c.DataDir) || filepath.Dir(c.DataDir) == c.DataDir {
		say("data_dir (%q) must be an absolute path below the root", c.DataDir)
	}
	wrong = append(wrong, c.validatePaths()...)
	if !filepath.IsAbs(c.Socket) || len(c.Socket) > maxSocketPath {
		say("socket (%q) must be an absolute path of at most %d bytes", c.Socket, maxSocketPath)
	}
	wrong = append(wrong, c.validateAddresses()...)
	for _, key := range []struct{ name, value string }{
		{"os_user", c.OSUser}, {"user", c.User}, {"replication_user", c.ReplicationUser},
	} {
		if key.value == "" {
			say("%s must be set", key.name)
		}
	}
	if c.User == c.ReplicationUser {
		say("replication_user (%q) must not be the account of the agent", c.ReplicationUser)
	}
	if c.MirrorSync != SyncDisk && c.MirrorSync != SyncMemory {
		say("mirror_sync (%q) must be %s or %s", c.MirrorSync, SyncDisk, SyncMemory)
	}
	if (c.ReplicationTLS.Cert == "") != (c.ReplicationTLS.Key == "") {
		say("replication_tls needs cert and key, or neither")
	}
	if c.ReplicationTLS.CA == "" && c.ReplicationTLS.Cert != "" {
		say("replication_tls.ca must be set for a connection with TLS")
	}
	if c.Rejoin.KeepDiverged < 0 {
		say("rejoin.keep_diverged (%d) must be 0 or more", c.Rejoin.KeepDiverged)
	}
	if _, err := parseRate(c.Rejoin.CloneRate); err != nil {
		say("rejoin.clone_rate (%q): %w", c.Rejoin.CloneRate, err)
	}
	wrong = append(wrong, c.validateSettings()...)
	return errors.Join(append(wrong, owner.CheckEnvironment(c.Environment))...)
}

func (c Config) validatePaths() (wrong []error) {
	for _, key := range []struct{ name, path string }{
		{"bin_dir", c.BinDir}, {"config_file", c.ConfigFile}, {"log_file", c.LogFile},
		{"password_file", c.PasswordFile}, {"replication_password_file", c.ReplicationPasswordFile},
		{"replication_tls.ca", c.ReplicationTLS.CA}, {"replication_tls.cert", c.ReplicationTLS.Cert},
		{"replication_tls.key", c.ReplicationTLS.Key},
	} {
		switch {
		case key.path == "":
		case !filepath.IsAbs(key.path):
			wrong = append(wrong, fmt.Errorf("%s (%q) must be an absolute path", key.name, key.path))
		case liesIn(c.DataDir, key.path):
			wrong = append(wrong, fmt.Errorf("%s (%q) must not lie in data_dir: a clone would replace it",
				key.name, key.path))
		}
	}
	return wrong
}

func (c Config) validateAddresses() (wrong []error) {
	if err := engine.CheckAddress(c.Listen); err != nil {
		wrong = append(wrong, fmt.Errorf("listen (%q) must be host:port: %w", c.Listen, err))
	}
	if host, _, err := net.SplitHostPort(c.Listen); err == nil && engine.AnyHost(host) && c.Advertise == "" {
		wrong = append(wrong, fmt.Errorf("listen (%q) takes every address, so advertise must say by which one the "+
			"partner comes", c.Listen))
	}
	if c.Advertise == "" {
		return wrong
	}
	if err := engine.CheckAddress(c.Advertise); err != nil {
		wrong = append(wrong, fmt.Errorf("advertise (%q) must be host:port: %w", c.Advertise, err))
	}
	if host, _, err := net.SplitHostPort(c.Advertise); err == nil && engine.AnyHost(host) {
		wrong = append(wrong, fmt.Errorf("advertise (%q) must name a host: the partner connects to it", c.Advertise))
	}
	return wrong
}

func (c Config) validateSettings() (wrong []error) {
	for name := range c.Settings {
		switch {
		case !plainName(name):
			wrong = append(wrong, fmt.Errorf("settings.%s is not a setting's name", name))
		case slices.Contains(managedSettings(), canonical(name)):
			wrong = append(wrong, fmt.Errorf("settings.%s must not be set: the agent sets it, because the pair's safety "+
				"rests on it", name))
		}
	}
	return wrong
}

// canonical is a setting's name as the server lists it: option files and command lines also take dashes.
func canonical(name string) string { return strings.ReplaceAll(strings.ToLower(name), "-", "_") }

// plainName says that s may stand unquoted in an option file and on a command line.
func plainName(s string) bool {
	return s != "" && strings.Trim(canonical(s), "abcdefghijklmnopqrstuvwxyz0123456789_") == "" && s[0] != '-'
}

func liesIn(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}
