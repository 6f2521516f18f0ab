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
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// findTimeout bounds the reading of option files.
const findTimeout = 30 * time.Second

// Find discovers the MariaDB servers on this host: that of the default option files, then those that run. Each
// configuration is complete except for Advertise. MySQL does not count.
func Find() ([]conf.Config, error) {
	program, err := instance.FindProgram("", instance.ServerProgram)
	if err != nil {
		return nil, nil // None is installed.
	}
	//nolint:forbidigo // Only an interactive command calls this.
	ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
	defer cancel()
	found := findRunning(ctx, program)
	c, err := describeServer(ctx, program, nil, "")
	switch {
	case err == nil:
		if i := slices.IndexFunc(found, func(o conf.Config) bool { return filesys.SameFile(o.DataDir, c.DataDir) }); i >= 0 {
			found[0], found[i] = found[i], found[0]
			return found, nil
		}
		return slices.Insert(found, 0, c), nil
	case len(found) > 0, errors.Is(err, fs.ErrNotExist):
		return found, nil
	}
	return nil, err
}

// IsDefault reports whether c has the data directory of the default option files.
func IsDefault(ctx context.Context, c conf.Config) bool {
	program, err := instance.FindProgram("", instance.ServerProgram)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	packaged, err := describeServer(ctx, program, nil, "")
	return err == nil && filesys.SameFile(packaged.DataDir, c.DataDir)
}

// findRunning describes the processes of program, other than those of containers.
func findRunning(ctx context.Context, program string) (found []conf.Config) {
	entries, _ := os.ReadDir("/proc") // The option files remain.
	network, _ := os.Readlink("/proc/self/ns/net")
	for _, entry := range entries {
		proc := "/proc/" + entry.Name()
		pid, _ := strconv.Atoi(entry.Name())
		exe, _ := os.Readlink(proc + "/exe")
		dir, _ := os.Readlink(proc + "/cwd")
		if its, _ := os.Readlink(proc + "/ns/net"); its != network || !instance.IsServer(pid, dir) ||
			!filesys.SameFile(strings.TrimSuffix(exe, " (deleted)"), program) {
			continue
		}
		command, errCommand := instance.CommandLine(pid)
		// One that cannot be described must not prevent the setup of another database.
		if c, err := describeServer(ctx, program, command, dir); err == nil && errCommand == nil {
			found = append(found, c)
		}
	}
	return found
}

// describeServer returns the configuration for a server's command line. dir is its working directory, if it runs.
func describeServer(ctx context.Context, program string, command []string, dir string) (conf.Config, error) {
	set, err := instance.CommandOptions(ctx, "", command)
	if err != nil {
		return conf.Config{}, err
	}
	if dir != "" && !filesys.SameFile(set["datadir"], dir) {
		set["datadir"] = dir
	}
	if err := addCompiledDefaults(ctx, program, set); err != nil {
		return conf.Config{}, err
	}
	c := configFromOptions(set)
	info, err := statDatabase(c.DataDir)
	if err != nil {
		return c, fmt.Errorf("look for MariaDB's data: %w", err)
	}
	c.OSUser = cmp.Or(set["user"], c.OSUser)
	if uid := dbuser.Of(info, dbuser.User{}).UID; uid != 0 {
		if u, err := dbuser.LookupAccountID(uid); err == nil {
			c.OSUser = u.Username
		}
	}
	return c, nil
}

// addCompiledDefaults asks the binary for the paths that set lacks. They differ between distributions.
func addCompiledDefaults(ctx context.Context, program string, set map[string]string) error {
	if set["datadir"] != "" && set["socket"] != "" {
		return nil
	}
	cmd := exec.CommandContext(ctx, program, "--no-defaults", "--help", "--verbose")
	if set["datadir"] != "" { // An agent would take a process in the default directory for its server.
		cmd.Args = append(cmd.Args, "--datadir=/")
	}
	cmd.Dir = "/"
	if os.Geteuid() == 0 {
		const nobody = 65534 // It cannot create files in the data directory.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	text, err := cmd.Output()
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, " "); name == "datadir" || name == "socket" || name == "port" {
			set[name] = cmp.Or(set[name], strings.TrimSpace(value))
		}
	}
	if set["datadir"] == "" || set["socket"] == "" {
		return errors.Join(fmt.Errorf("%s does not show its defaults; set datadir and socket in its option files", program),
			instance.ToolError(err))
	}
	return nil
}

// statDatabase returns information on the system database, or on the directory itself if it was emptied for a clone.
func statDatabase(dataDir string) (fs.FileInfo, error) {
	info, err := os.Stat(filepath.Join(dataDir, "mysql"))
	if errors.Is(err, fs.ErrNotExist) && instance.IsVacant(dataDir) {
		return os.Stat(dataDir)
	}
	return info, err
}

// configFromOptions derives the agent's configuration from a server's settings.
func configFromOptions(set map[string]string) conf.Config {
	c := conf.Default()
	c.DataDir = filepath.Clean(set["datadir"])
	c.Socket = set["socket"]
	c.ConfigFile = set["defaults_file"]
	if !filepath.IsAbs(c.Socket) {
		c.Socket = filepath.Join(c.DataDir, c.Socket)
	}
	// If the partner could reach none of the addresses, listen on all instead.
	hosts := slices.DeleteFunc(conf.SplitBindAddress(set["bind_address"]), func(host string) bool {
		return host == "*" || host == "localhost" || net.ParseIP(host).IsLoopback()
	})
	c.Listen = net.JoinHostPort(cmp.Or(hosts...), cmp.Or(set["port"], "3306"))
	if len(hosts) > 0 && hosts[0] != set["bind_address"] {
		c.ListenAddresses = set["bind_address"]
	}
	return c
}
