//go:build linux

package setup

import (
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
)

// Find returns a configuration for each instance in Debian's and Red Hat's locations, and for each running server. Only
// the advertised address is missing.
func Find() ([]instance.Config, error) {
	running, err := runningDirs()
	if err != nil {
		return nil, err
	}
	return findBelow("/", running), nil
}

// findBelow searches below a root. running lists the data directories of all running servers.
func findBelow(root string, running []string) []instance.Config {
	var found []instance.Config
	add := func(c instance.Config) {
		dir, err := filepath.EvalSymlinks(c.DataDir)
		if err != nil || !fsutil.Exists(filepath.Join(dir, "PG_VERSION")) ||
			slices.ContainsFunc(found, func(o instance.Config) bool { return fsutil.SameFile(o.DataDir, dir) }) {
			return
		}
		found = append(found, completeConfig(c))
	}
	glob := func(pattern string) []string {
		names, _ := filepath.Glob(filepath.Join(root, pattern)) // The patterns are valid.
		return names
	}
	for _, file := range glob("etc/postgresql/*/*/postgresql.conf") {
		cluster := filepath.Dir(file)
		name, version := filepath.Base(cluster), filepath.Base(filepath.Dir(cluster))
		c := instance.Default()
		c.ConfigFile = file
		c.DataDir = filepath.Join(root, "var/lib/postgresql", version, name)
		c.LogFile = filepath.Join(root, "var/log/postgresql", "postgresql-"+version+"-"+name+".log")
		if dir := pgconf.ReadFiles(file)["data_directory"]; dir != "" {
			c.DataDir = dir
		}
		add(c)
	}
	for _, file := range append(glob("var/lib/pgsql/*/data/PG_VERSION"), glob("var/lib/pgsql/data/PG_VERSION")...) {
		c := instance.Default()
		c.DataDir = filepath.Dir(file)
		add(c)
	}
	for _, dir := range running {
		c := instance.Default()
		c.DataDir, c.ConfigFile = dir, findOutsideConfig(dir)
		add(c)
	}
	return found
}

// findOutsideConfig returns the config_file on a running server's command line, if it is outside the data directory.
func findOutsideConfig(dataDir string) string {
	server, err := postmaster.ReadPidFile(dataDir)
	if err != nil {
		return ""
	}
	line, _ := os.ReadFile("/proc/" + strconv.Itoa(server.PID) + "/cmdline") // The server may have exited.
	file := postmaster.CommandLineSetting(strings.Split(string(line), "\x00"), "config_file")
	if dir, err := filepath.EvalSymlinks(filepath.Dir(file)); err != nil || !filepath.IsAbs(file) ||
		fsutil.IsWithin(dataDir, dir) {
		return ""
	}
	return file
}

// completeConfig adds the data's owner and the listen address, from the running server or its files.
func completeConfig(c instance.Config) instance.Config {
	if info, err := os.Stat(c.DataDir); err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			if owner, err := user.LookupId(strconv.FormatUint(uint64(stat.Uid), 10)); err == nil {
				c.OSUser = owner.Username
				if pass := filepath.Join(owner.HomeDir, ".witness.pass"); !fsutil.IsWithin(c.DataDir, pass) {
					c.ReplicationPassfile = pass
				}
			}
		}
	}
	file := c.ConfigFile
	if file == "" {
		file = filepath.Join(c.DataDir, "postgresql.conf")
	}
	configured := pgconf.ReadFiles(file, filepath.Join(c.DataDir, pgconf.AutoConf))
	port := configured["port"]
	if server, err := postmaster.ReadPidFile(c.DataDir); err == nil && server.Port != 0 &&
		postmaster.InDataDir(server.PID, c.DataDir) {
		port = strconv.Itoa(int(server.Port))
		if server.SocketDir != "" && !fsutil.IsWithin(c.DataDir, server.SocketDir) {
			c.SocketDir = server.SocketDir
		}
	}
	if port == "" {
		port = "5432"
	}
	c.Listen = net.JoinHostPort(externalAddress(configured["listen_addresses"]), port)
	return c
}

// externalAddress returns the first non-loopback entry of listen_addresses, or "" for all addresses. A server in a pair
// cannot listen on loopback only.
func externalAddress(addresses string) (first string) {
	if addresses == "0.0.0.0" {
		return addresses // Adding IPv6 would take a restart.
	}
	for address := range strings.SplitSeq(addresses, ",") {
		address = strings.TrimSpace(address)
		ip := net.ParseIP(address)
		switch {
		case engine.IsWildcardHost(address):
			return ""
		case first == "" && address != "localhost" && !(ip != nil && ip.IsLoopback()):
			first = address
		}
	}
	return first
}

// runningDirs returns the data directories of all running servers, found by their working directories.
func runningDirs() ([]string, error) {
	names, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var dirs []string
	for _, name := range names {
		pid, _ := strconv.Atoi(filepath.Base(name))
		dir, err := os.Readlink(name + "/cwd")
		if err == nil && !slices.Contains(dirs, dir) && postmaster.InDataDir(pid, dir) &&
			fsutil.Exists(filepath.Join(dir, "postmaster.pid")) {
			dirs = append(dirs, dir)
		}
	}
	return dirs, nil
}
