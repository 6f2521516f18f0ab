//go:build linux

package setup

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Find returns a configuration for each instance in Debian's and Red Hat's locations, and for each running server. Only
// the advertised address is missing. It also looks into dirs.
func Find(dirs ...string) ([]instance.Config, error) {
	running, err := runningDirs()
	if err != nil {
		return nil, err
	}
	return findBelow("/", append(running, dirs...)), nil
}

// findBelow searches below a root. running lists the data directories of all running servers.
func findBelow(root string, running []string) []instance.Config {
	var found []instance.Config
	add := func(c instance.Config) {
		dir, err := filepath.EvalSymlinks(c.DataDir)
		if err != nil || !filepath.IsAbs(dir) || !filesys.Exists(filepath.Join(dir, "PG_VERSION")) ||
			slices.ContainsFunc(found, func(o instance.Config) bool { return filesys.SameFile(o.DataDir, dir) }) {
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
		name := filepath.Base(cluster)
		version := filepath.Base(filepath.Dir(cluster))
		c := instance.Default()
		c.ConfigFile = file
		c.DataDir = filepath.Join(root, "var/lib/postgresql", version, name)
		c.LogFile = filepath.Join(root, "var/log/postgresql", "postgresql-"+version+"-"+name+".log")
		c.LogFile = cmp.Or(instance.LinkTarget(filepath.Join(cluster, "log")), c.LogFile) // pg_createcluster --logfile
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
		c.DataDir = dir
		add(c)
	}
	return found
}

// completeConfig adds what the data directory, the configuration files and a running server's process show.
func completeConfig(c instance.Config) instance.Config {
	if info, err := os.Stat(c.DataDir); err == nil {
		if user, err := dbuser.LookupAccountID(dbuser.Of(info, dbuser.User{UID: -1}).UID); err == nil {
			c.OSUser = user.Username
			c.ReplicationPassfile = filepath.Join(user.HomeDir, ".witness.pass")
			if filesys.IsWithin(c.DataDir, c.ReplicationPassfile) || !filesys.Exists(user.HomeDir) {
				c.ReplicationPassfile = filepath.Clean(c.DataDir) + ".witness.pass"
			}
		}
	}
	given := readCommandLine(c)
	setConfigFile(&c, cmp.Or(given["config_file"], filepath.Join(given["pgdata"], "postgresql.conf")))
	settings := (&instance.Instance{Cfg: c}).ConfiguredSettings()
	maps.Copy(settings, given)
	if server, err := postmaster.ReadPidFile(c.DataDir); err == nil && server.Port != 0 &&
		postmaster.InDataDir(server.PID, resolve(c.DataDir)) {
		settings["port"] = strconv.Itoa(int(server.Port))
		settings[socketSetting] = cmp.Or(settings[socketSetting], server.SocketDir)
		readProcess(&c, server.PID)
	}
	setListeners(&c, settings)
	return c
}

const socketSetting = "unix_socket_directories"

// resolve follows the links in a path, if it can.
func resolve(path string) string {
	target, _ := filepath.EvalSymlinks(path)
	return cmp.Or(target, path)
}

func isInDataDir(c instance.Config, path string) bool {
	return filesys.IsWithin(c.DataDir, path) || filesys.IsWithin(resolve(c.DataDir), resolve(path))
}

// readCommandLine returns the settings on a running server's command line. Of an agent's, only the addresses count.
func readCommandLine(c instance.Config) map[string]string {
	line, _ := os.ReadFile("/proc/" + strconv.Itoa(postmaster.FindPID(resolve(c.DataDir))) + "/cmdline")
	given := postmaster.CommandLineSettings(strings.Split(string(line), "\x00"))
	if pgconf.AgentFile(given["config_file"]) {
		maps.DeleteFunc(given, func(name, _ string) bool { return !pgconf.IsListenSetting(name) })
	}
	return given
}

// setConfigFile records the server's configuration file, unless that is the default one or the agent's.
func setConfigFile(c *instance.Config, file string) {
	if filepath.IsAbs(file) && !pgconf.AgentFile(file) &&
		!(filepath.Base(file) == "postgresql.conf" && filesys.SameFile(filepath.Dir(file), c.DataDir)) {
		c.ConfigFile = file
	}
}

// readProcess takes the binaries and the log from a running server.
func readProcess(c *instance.Config, pid int) {
	if program, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/exe"); err == nil {
		if usual, _ := (&instance.Instance{Cfg: *c}).ChooseBinDir(); !filesys.SameFile(usual, filepath.Dir(program)) {
			c.BinDir = filepath.Dir(program)
		}
	}
	// After a rotation, the server may still have the renamed file open.
	log := postmaster.FindStderr(resolve(c.DataDir))
	if log != "" && !isInDataDir(*c, log) && (c.LogFile == "" || !strings.HasPrefix(log, c.LogFile)) {
		c.LogFile = log
	}
}

// setListeners keeps all of a server's addresses and sockets. It leaves a list empty if listen or socket_dir says the
// same, so that an edit of that key moves the server.
func setListeners(c *instance.Config, settings map[string]string) {
	hosts := pgconf.SplitList(settings["listen_addresses"])
	c.Listen = net.JoinHostPort(externalAddress(hosts), cmp.Or(settings["port"], "5432"))
	c.ListenAddresses = ""
	if len(hosts) > 1 && slices.ContainsFunc(hosts, isExternal) {
		c.ListenAddresses = settings["listen_addresses"]
	}
	for _, dir := range slices.Backward(pgconf.SplitList(settings[socketSetting])) {
		if filepath.IsAbs(dir) && !isInDataDir(*c, dir) {
			c.SocketDir = dir
		}
	}
	c.SocketDirs = settings[socketSetting]
	if c.SocketDirs == c.SocketDir {
		c.SocketDirs = ""
	}
}

func isExternal(host string) bool { return host != "localhost" && !net.ParseIP(host).IsLoopback() }

// externalAddress returns the widest or else the first non-loopback host, or "" for all addresses. A server in a pair
// cannot listen on loopback only.
func externalAddress(hosts []string) string {
	first := slices.IndexFunc(hosts, isExternal)
	four := slices.Contains(hosts, "0.0.0.0")
	switch {
	case first < 0, slices.Contains(hosts, "*"), four && slices.Contains(hosts, "::"):
		return ""
	case four:
		return "0.0.0.0"
	}
	return hosts[first]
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
			filesys.Exists(filepath.Join(dir, "postmaster.pid")) {
			dirs = append(dirs, dir)
		}
	}
	return dirs, nil
}
