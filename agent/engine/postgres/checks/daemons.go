//go:build linux

package checks

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/configfile"
)

// command is a process that may be a manager's daemon.
type command struct {
	pid  int
	name string   // the kernel's name of the process
	args []string // including the program
}

// listCommands returns the candidates among the processes of root and of the database's user. Other users cannot manage
// the server, and must not be able to block the agent.
func listCommands(uid int) ([]command, error) {
	entries, err := os.ReadDir("/proc")
	var found []command
	for _, entry := range entries {
		pid, _ := strconv.Atoi(entry.Name())
		c := command{pid: pid, name: readName(pid)}
		if !slices.ContainsFunc([]string{"patroni", "python", "platform-python", "repmgrd", "pg_autoctl"},
			func(prefix string) bool { return strings.HasPrefix(c.name, prefix) }) {
			continue
		}
		info, gone := entry.Info()
		if gone != nil || !slices.Contains([]int{0, uid}, dbuser.Of(info, dbuser.User{}).UID) {
			continue
		}
		c.args = c.readList("cmdline")
		if len(c.args) > 0 { // A zombie has none.
			found = append(found, c)
		}
	}
	return found, err
}

func procPath(pid int, name string) string { return "/proc/" + strconv.Itoa(pid) + "/" + name }

func readName(pid int) string {
	name, _ := os.ReadFile(procPath(pid, "comm")) // The process may have exited.
	return strings.TrimSpace(string(name))
}

func (c command) readList(file string) []string {
	return strings.FieldsFunc(string(readFile(procPath(c.pid, file))), func(r rune) bool { return r == 0 })
}

// readVariable returns a variable of the process's environment, or "".
func (c command) readVariable(name string) string { return findOption(c.readList("environ"), name) }

// findOption returns the value that follows one of the names, as the next word or after an equals sign, or "".
func findOption(words []string, names ...string) string {
	for i, word := range words {
		switch name, value, joined := strings.Cut(word, "="); {
		case !slices.Contains(names, name):
		case joined:
			return value
		case i+1 < len(words):
			return words[i+1]
		}
	}
	return ""
}

// resolvePath returns the agent's path to a file that the process names, which may be in a container.
func (c command) resolvePath(path string) string {
	if filepath.IsAbs(path) {
		return procPath(c.pid, "root"+path)
	}
	return procPath(c.pid, "cwd/"+path)
}

// isSamePath reports whether the process's path and the agent's are the same directory, which need not exist.
func (c command) isSamePath(theirs, ours string) bool {
	one, err := os.Stat(c.resolvePath(theirs))
	if err != nil {
		return filepath.Clean(theirs) == ours
	}
	other, err := os.Stat(ours)
	return err == nil && os.SameFile(one, other)
}

// maxFileSize limits what is read of a configuration, in bytes.
const maxFileSize = 1 << 20

// readFile returns the beginning of a regular file, or nil. It does not wait for a pipe.
func readFile(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxFileSize))
	return text
}

// identifyPatroni reads the data directory as Patroni does: from a file, a directory of files or the environment.
func identifyPatroni(c command) (dataDir string, is bool) {
	at := 0
	if strings.Contains(filepath.Base(c.args[0]), "python") { // The script or module follows the options.
		at = 1 + slices.IndexFunc(c.args[1:], func(arg string) bool { return !strings.HasPrefix(arg, "-") })
	}
	if strings.TrimSuffix(filepath.Base(c.args[at]), ".py") != "patroni" {
		return "", false
	}
	if at+1 == len(c.args) {
		dataDir = parsePatroniDataDir([]byte(c.readVariable("PATRONI_CONFIGURATION")))
	} else {
		config := c.resolvePath(c.args[at+1])
		dataDir = parsePatroniDataDir(readFile(config))
		entries, _ := os.ReadDir(config) // It is usually a file.
		for _, entry := range entries {
			if ext := filepath.Ext(entry.Name()); ext == ".yml" || ext == ".yaml" {
				dataDir = cmp.Or(parsePatroniDataDir(readFile(config+"/"+entry.Name())), dataDir)
			}
		}
	}
	return cmp.Or(c.readVariable("PATRONI_POSTGRESQL_DATA_DIR"), dataDir), true
}

func parsePatroniDataDir(text []byte) string {
	var config struct {
		PostgreSQL struct {
			DataDir string `yaml:"data_dir"`
		} `yaml:"postgresql"`
	}
	if configfile.DecodeKnownKeys(text, &config) != nil {
		return ""
	}
	return config.PostgreSQL.DataDir
}

func identifyRepmgr(c command) (dataDir string, is bool) {
	if c.name != "repmgrd" {
		return "", false
	}
	for line := range strings.Lines(string(readFile(c.resolvePath(findOption(c.args, "-f", "--config-file"))))) {
		if key, value := pgconf.ParseLine(line); key == "data_directory" {
			dataDir = value
		}
	}
	return dataDir, true
}

// identifyAutoFailover finds pg_autoctl's supervisor. Its services have titles without the data directory, and count
// only if they have outlived it.
func identifyAutoFailover(c command) (dataDir string, is bool) {
	if c.name != "pg_autoctl" {
		return "", false
	}
	if strings.HasPrefix(c.args[0], "pg_autoctl: ") {
		p, err := process.Read(c.pid)
		return "", err == nil && readName(p.Parent) != c.name
	}
	return cmp.Or(findOption(c.args, "--pgdata", "-D"), c.readVariable("PGDATA")),
		slices.Contains(c.args, "run") || slices.Contains(c.args, "create")
}
