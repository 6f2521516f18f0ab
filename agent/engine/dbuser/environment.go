//go:build linux

package dbuser

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Environment returns the minimal default environment of a database's server and programs.
func (u User) Environment() []string { return u.EnvironmentWith() }

// EnvironmentWith returns the default environment, overridden by each layer in turn. Nothing comes from the agent's own
// environment, which may hold secrets. No layer can change the locale, because the agent reads the programs' messages.
func (u User) EnvironmentWith(layers ...map[string]string) []string {
	vars := map[string]string{"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": u.Home, "USER": u.Name, "LOGNAME": u.Name}
	for _, layer := range layers {
		maps.Copy(vars, layer)
	}
	vars["LC_ALL"], vars["LANGUAGE"] = "C.UTF-8", "C"
	list := make([]string, 0, len(vars))
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		list = append(list, name+"="+vars[name])
	}
	return list
}

// ProcessEnvironment returns the variables with which a process was started, without those that describe only that
// start: systemd's, a login session's and the agent's.
func ProcessEnvironment(pid int) (map[string]string, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
	if err != nil {
		return nil, fmt.Errorf("read the environment of process %d: %w", pid, err)
	}
	vars := map[string]string{}
	for entry := range strings.SplitSeq(string(text), "\x00") {
		if name, value, ok := strings.Cut(entry, "="); ok && name != "" && !isTransient(name) {
			vars[name] = value
		}
	}
	return vars, nil
}

// isTransient reports whether a variable would be wrong in another start. With NOTIFY_SOCKET, for example, a server
// would report its state to systemd on behalf of a unit that it is not in.
func isTransient(name string) bool {
	switch name {
	case "NOTIFY_SOCKET", "INVOCATION_ID", "JOURNAL_STREAM", "MAINPID", "MANAGERPID", "PIDFILE", "FDSTORE",
		"CREDENTIALS_DIRECTORY", "RUNTIME_DIRECTORY", "STATE_DIRECTORY", "CACHE_DIRECTORY", "LOGS_DIRECTORY",
		"CONFIGURATION_DIRECTORY", "LISTEN_FDS", "LISTEN_PID", "LISTEN_FDNAMES",
		"HOME", "USER", "LOGNAME", "MAIL", "SHELL", "SHLVL", "PWD", "OLDPWD", "_", "TERM", "DISPLAY", "LS_COLORS",
		"LANG", "LANGUAGE":
		return true
	}
	prefixes := []string{"WITNESS_", "SYSTEMD_", "WATCHDOG_", "MEMORY_PRESSURE_", "XDG_", "DBUS_", "SSH_", "SUDO_", "LC_",
		"BASH_FUNC_"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// SaveEnvironment stores the environment of an adopted server, for the agent's later starts. The file may hold
// credentials, so it belongs in the agent's state directory.
func SaveEnvironment(file string, pid int) error {
	vars, err := ProcessEnvironment(pid)
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(vars, "", "  ")
	if err != nil {
		return fmt.Errorf("save the server's environment: %w", err)
	}
	dir, err := Open(filepath.Dir(file), User{UID: os.Geteuid(), GID: os.Getegid()})
	if err != nil {
		return fmt.Errorf("save the server's environment: %w", err)
	}
	defer dir.Close()
	if err := dir.Ensure(filepath.Base(file), append(text, '\n')); err != nil {
		return fmt.Errorf("save the server's environment: %w", err)
	}
	return nil
}

// LoadEnvironment returns what [SaveEnvironment] has stored, or nothing if there is no such file.
func LoadEnvironment(file string) (map[string]string, error) {
	vars := map[string]string{}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &vars)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the server's saved environment from %s: %w", file, err)
	}
	return vars, nil
}
