//go:build linux

package instance

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

// Instance gives access to the files, binaries and connections of one PostgreSQL instance.
type Instance struct {
	Cfg  Config
	Log  *slog.Logger
	User dbuser.User

	// HBALock is held while the agent rewrites pg_hba.conf.
	HBALock sync.Mutex
	// Unlogged finds the files of unlogged relations.
	Unlogged UnloggedFiles

	configs  pgconf.ConnStringCache // of the connections that a failover may wait for
	passfile background.Lane        // for what a login reads and writes in the replication password file

	// OwnTLS concerns this server's certificate, and pins those of its partners.
	OwnTLS OwnTLS
	pins   pins

	lockedLogin atomic.Pointer[string] // the process ID of a login that waits; see connectUnlessLocked

	mu           sync.Mutex    // guards the fields below; never held while waiting
	Bin          string        // directory of the binaries that were chosen last
	fits         string        // their major version
	control      pgwal.Control // cached pg_control
	controlStamp string
	verifier     string // the replication role's password hash, which never leaves this host
	host         string // the agent's name for this host
}

// WasAdopted reports whether an earlier agent has adopted run r.
func (in *Instance) WasAdopted(r *postmaster.Run) bool {
	text, err := os.ReadFile(in.Path(postmaster.AdoptedFile))
	return err == nil && !r.Managed && strings.Contains(string(text), r.RunNote())
}

// Beside gives access to the files beside the data directory.
func (in *Instance) Beside() datadir.Place {
	return datadir.Place{Dir: in.Cfg.DataDir, User: in.User}
}

// ReadControl runs pg_controldata, which knows its version's format. The result is cached until the file changes,
// because a stopped instance is polled often.
func (in *Instance) ReadControl(ctx context.Context, dataDir string) (pgwal.Control, error) {
	info, err := os.Stat(dataDir + "/global/pg_control")
	if err != nil {
		return pgwal.Control{}, fmt.Errorf("read pg_control: %w", err)
	}
	stamp := fmt.Sprint(dataDir, info.ModTime().UnixNano())
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		stamp += fmt.Sprint(" ", stat.Ino, stat.Ctim.Nano())
	}
	in.mu.Lock()
	kept := in.control
	keptStamp := in.controlStamp
	in.mu.Unlock()
	if keptStamp == stamp {
		return kept, nil
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, 5*time.Second))
	defer cancel()
	// A wrong checksum is only a warning, which PostgreSQL 17 and later print to standard error.
	var out strings.Builder
	err = in.StreamTool(ctx, func(line string) { out.WriteString(line + "\n") }, "pg_controldata", "-D", dataDir)
	if err != nil {
		return pgwal.Control{}, fmt.Errorf("read pg_control: %w", err)
	}
	c, err := pgwal.ParseControl(out.String())
	if err != nil {
		return pgwal.Control{}, fmt.Errorf("read pg_control of %s: %w", dataDir, err)
	}
	in.mu.Lock()
	in.control = c
	in.controlStamp = stamp
	in.mu.Unlock()
	return c, nil
}

// StateFile returns the name of one of the engine's files in the agent's state directory, or "" if it keeps none.
func (in *Instance) StateFile(extension string) string {
	if in.Cfg.StateFile == "" {
		return ""
	}
	return strings.TrimSuffix(in.Cfg.StateFile, filepath.Ext(in.Cfg.StateFile)) + extension
}

// ListenHost returns the host of the listen address, in the form of listen_addresses.
func (in *Instance) ListenHost() string {
	host, _, _ := net.SplitHostPort(in.Cfg.Listen) // Validate has checked the address.
	if host == "" {
		return "*"
	}
	return host
}

// ListenPort returns the port of the listen address.
func (in *Instance) ListenPort() string {
	_, port, _ := net.SplitHostPort(in.Cfg.Listen)
	return port
}

// ListenSettings returns the listen settings, which the agent passes on the command line.
func (in *Instance) ListenSettings() []pgconf.Setting {
	return []pgconf.Setting{
		{Name: "listen_addresses", Value: in.ListenAddresses()},
		{Name: "port", Value: in.ListenPort()},
		{Name: "unix_socket_directories", Value: in.socketList()},
	}
}

// The restart gate (rule R10) is a set of files that makes every start a standby, and keeps a manually promoted server
// from acknowledging commits.

// Path returns the path of a file in the data directory.
func (in *Instance) Path(name string) string { return filepath.Join(in.Cfg.DataDir, name) }

// AdminFile returns the administrator's configuration.
func (in *Instance) AdminFile() string {
	if in.Cfg.ConfigFile != "" {
		return in.Cfg.ConfigFile
	}
	return in.Path("postgresql.conf")
}

// PlainValue asks PostgreSQL itself what a setting would be in a server that is started without the agent.
func (in *Instance) PlainValue(ctx context.Context, name string) (string, error) {
	args := []string{"-D", in.Cfg.DataDir, "-C", name}
	if in.Cfg.ConfigFile != "" {
		args = append(args, "-c", "config_file="+in.Cfg.ConfigFile)
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, 5*time.Second))
	defer cancel()
	out, err := in.Output(ctx, "postgres", args...)
	if err != nil {
		return "", fmt.Errorf("read the settings for a start without the agent: %w", err)
	}
	return strings.TrimRight(out, "\n"), nil
}

// IncludeDir returns the directory that the administrator's configuration includes last; "" if none.
func (in *Instance) IncludeDir() string {
	if in.Cfg.ConfigFile == "" {
		return "" // A clone would bring the partner's directory; the line is enough.
	}
	text, err := os.ReadFile(in.Cfg.ConfigFile)
	if err != nil {
		return ""
	}
	dir, _ := pgconf.ScanIncludes(in.Cfg.ConfigFile, text)
	return dir
}

// New validates the configuration, fills in its defaults and finds the binaries. It changes nothing.
func New(cfg Config, logger *slog.Logger) (*Instance, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration of the postgres engine: %w", err)
	}
	user, err := dbuser.Lookup(cfg.OSUser, "PostgreSQL")
	if err != nil {
		return nil, err
	}
	if cfg, err = applyUpgrades(cfg); err != nil {
		return nil, err
	}
	if dir, err := datadir.Resolve(cfg.DataDir); err == nil {
		cfg.DataDir = dir
	} else if missing := (&Instance{Cfg: cfg}).CheckMounted(); missing == nil { // Otherwise it may appear later.
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if cfg.Advertise == "" {
		cfg.Advertise = cfg.Listen
	}
	if cfg.LogFile == "" {
		cfg.LogFile = cfg.DataDir + ".log"
	}
	in := &Instance{Cfg: cfg, Log: logger, User: user}
	in.Bin, err = in.ChooseBinDir()
	if err != nil {
		return nil, err
	}
	if err := checkBinDir(in.Bin); err != nil {
		return nil, err
	}
	return in, nil
}

// SetHostName records the agent's name for this host.
func (in *Instance) SetHostName(name string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.host = name
}

// HostName returns the agent's name for this host, or "" while it is unknown.
func (in *Instance) HostName() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.host
}
