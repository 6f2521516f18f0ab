//go:build linux

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
)

// findTimeout bounds the reading of option files.
const findTimeout = 10 * time.Second

// Find discovers the packaged MariaDB server on this host and returns its configuration, complete except for
// Advertise. It returns nothing if MariaDB is not installed. MySQL does not count.
func Find() ([]conf.Config, error) {
	if _, err := instance.FindProgram("", instance.ServerProgram); err != nil {
		return nil, nil // None is installed.
	}
	program, err := instance.FindProgram("", instance.OptionsProgram)
	if err != nil {
		return nil, err
	}
	//nolint:forbidigo // Only an interactive command calls this.
	ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
	defer cancel()
	options, err := exec.CommandContext(ctx, program, "--mysqld").Output()
	if err != nil {
		return nil, fmt.Errorf("read MariaDB's option files with %s: %w", program, instance.ToolError(err))
	}
	c := configFromOptions(conf.ParseOptions(string(options)))
	info, err := statDatabase(c.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // Only clients are installed, or the server has a custom layout.
	}
	if err != nil {
		return nil, fmt.Errorf("look for MariaDB's data: %w", err)
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		if owner, err := user.LookupId(strconv.FormatUint(uint64(stat.Uid), 10)); err == nil {
			c.OSUser = owner.Username
		}
	}
	return []conf.Config{c}, nil
}

// statDatabase returns information on the system tablespace, or on the directory itself if it was emptied for a clone.
func statDatabase(dataDir string) (fs.FileInfo, error) {
	info, err := os.Stat(filepath.Join(dataDir, "ibdata1"))
	if !errors.Is(err, fs.ErrNotExist) {
		return info, err
	}
	if entries, bad := os.ReadDir(dataDir); bad == nil && len(entries) == 0 {
		return os.Stat(dataDir)
	}
	return nil, err
}

// configFromOptions derives the agent's configuration from a server's settings.
func configFromOptions(set map[string]string) conf.Config {
	c := conf.Default()
	c.DataDir = filepath.Clean(cmp.Or(set["datadir"], "/var/lib/mysql"))
	c.Socket = cmp.Or(set["socket"], c.Socket)
	host := set["bind_address"]
	// The partner cannot reach a loopback address, so listen on all addresses instead.
	if ip := net.ParseIP(host); engine.IsWildcardHost(host) || host == "localhost" || ip != nil && ip.IsLoopback() {
		host = ""
	}
	c.Listen = net.JoinHostPort(host, cmp.Or(set["port"], "3306"))
	return c
}

// CheckEmpty fails unless the data directory is empty. Only an administrator can decide that existing data may go.
func CheckEmpty(c conf.Config) error {
	empty, err := instance.IsEmptyDir(c.DataDir)
	if err != nil || empty {
		return err
	}
	return fmt.Errorf("a mirror needs an empty data directory, but %[1]s contains a database. If it is not needed "+
		"(Debian's package creates one), move it away and repeat this command: systemctl stop mariadb && mv %[1]s "+
		"%[1]s.aside && install -d -m 700 -o %[2]s -g %[2]s %[1]s", c.DataDir, c.OSUser)
}
