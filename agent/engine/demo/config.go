package demo

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine/demo/kv"
)

// Config is the configuration of the demo engine.
type Config struct {
	// Program is the path of demodb; "" means beside the agent's executable, else in PATH.
	Program string `yaml:"program"`
	// DataDir is this host's copy.
	DataDir string `yaml:"data_dir"`
	// Listen is where demodb accepts clients and its mirror.
	Listen string `yaml:"listen"`
	// Advertise is the address under which others reach Listen; "" means Listen itself.
	Advertise string `yaml:"advertise"`
	Rejoin    Rejoin `yaml:"rejoin"`
}

// Rejoin controls what happens to a copy that has diverged from the primary.
type Rejoin struct {
	// AllowClone lets a full copy replace diverged data. An empty directory is always cloned into.
	AllowClone bool `yaml:"allow_clone"`
	// KeepDiverged keeps what a clone replaces, in the data directory.
	KeepDiverged bool `yaml:"keep_diverged"`
}

// Default returns the default configuration. Only DataDir is required.
func Default() Config {
	return Config{
		Listen: "127.0.0.1:7480",
		Rejoin: Rejoin{AllowClone: true, KeepDiverged: true},
	}
}

// maxSocketPath is the maximum length of a Unix socket path (sun_path without the final NUL).
const maxSocketPath = 107

// Validate returns all errors in the configuration.
func (c Config) Validate() error {
	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf(format, args...))
	}
	if c.Program != "" && !filepath.IsAbs(c.Program) {
		addError("program (%s) must be an absolute path, or empty to look beside the agent and in PATH",
			c.Program)
	}
	socket := filepath.Join(c.DataDir, kv.SocketFile)
	switch {
	case c.DataDir == "":
		addError("data_dir must name this host's copy of the database")
	case !filepath.IsAbs(c.DataDir):
		addError("data_dir (%s) must be an absolute path", c.DataDir)
	case len(socket) > maxSocketPath:
		addError("data_dir is too long: its socket %s has %d characters and the system allows %d",
			socket, len(socket), maxSocketPath)
	}
	host, err := splitAddress(c.Listen)
	if err != nil {
		addError("listen (%s) must be host:port with a fixed port: %w", c.Listen, err)
	}
	if c.Advertise == "" {
		if err == nil && isWildcard(host) {
			addError("listen (%s) names no host that others can connect to; set advertise", c.Listen)
		}
	} else if host, err := splitAddress(c.Advertise); err != nil {
		addError("advertise (%s) must be host:port with a fixed port: %w", c.Advertise, err)
	} else if isWildcard(host) {
		addError("advertise (%s) must name the host that others connect to", c.Advertise)
	}
	return errors.Join(errs...)
}

func splitAddress(address string) (host string, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	return host, nil
}

func isWildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}
