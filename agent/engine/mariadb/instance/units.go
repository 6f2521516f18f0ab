//go:build linux

package instance

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// CommandOptions returns the options that a server would get from a command line and the files that it selects.
func CommandOptions(ctx context.Context, binDir string, command []string) (map[string]string, error) {
	program, err := FindProgram(binDir, OptionsProgram)
	if err != nil {
		return nil, err
	}
	options := conf.LongOptions(command)
	if slices.Contains(options, "--no-defaults") {
		return conf.ParseArguments(options), nil
	}
	selectors := slices.DeleteFunc(slices.Clone(options), func(o string) bool {
		return !strings.HasPrefix(o, "--defaults-")
	})
	text, err := exec.CommandContext(ctx, program, append(selectors, "--mysqld")...).Output()
	if err != nil {
		return nil, fmt.Errorf("read MariaDB's option files with %s: %w", program, ToolError(err))
	}
	return conf.ParseOptions(string(text) + strings.Join(options, "\n")), nil
}

// UnitQuery describes the server for a search of its systemd units.
func (in *Instance) UnitQuery(ctx context.Context) systemd.Server {
	s := systemd.Server{DataDir: in.cfg.DataDir,
		Starts: func(s systemd.Service) bool { return in.isStartedBy(ctx, s.Command) }}
	if running, _ := FindServers(in.cfg.DataDir); len(running) > 0 { // Otherwise the commands decide alone.
		s.PID = running[0].PID
	}
	if in.isStartedBy(ctx, []string{ServerProgram}) {
		s.Packaged = "mariadb.service"
	}
	return s
}

// findServerWord returns the index of the server's program in a command, or -1. Only a known wrapper may come first:
// other programs may name /run/mysqld, or start a container, whose server reads other files.
func findServerWord(command []string) int {
	i := slices.IndexFunc(command, func(word string) bool {
		return slices.Contains([]string{ServerProgram, "mysqld", "mariadbd-safe", "mysqld_safe"}, filepath.Base(word)) &&
			filepath.Base(filepath.Dir(word)) != "run"
	})
	wrappers := []string{"sh", "bash", "dash", "env", "numactl", "nice", "ionice", "taskset", "chrt", "prlimit", "scl"}
	if i > 0 && (!slices.Contains(wrappers, filepath.Base(command[0])) ||
		slices.ContainsFunc(command[:i], func(word string) bool {
			return slices.Contains([]string{"docker", "podman", "nerdctl"}, filepath.Base(word))
		})) {
		return -1
	}
	return i
}

// isStartedBy reports whether a command, which may be a shell's, starts a server on this data directory.
func (in *Instance) isStartedBy(ctx context.Context, command []string) bool {
	i := findServerWord(command)
	if i < 0 {
		return false
	}
	args := conf.ParseArguments(command[i:])
	options, _ := CommandOptions(ctx, in.cfg.BinDir, command[i:]) // Broken files are compared by name.
	if dir := cmp.Or(args["datadir"], options["datadir"]); dir != "" {
		return filesys.SameFile(filepath.Clean(dir), in.cfg.DataDir)
	}
	// Asking the binary for its default would start a process in that directory, which an agent takes for the server.
	return filesys.SameFile(args["defaults_file"], in.cfg.ConfigFile) ||
		filesys.SameFile("/var/lib/mysql", in.cfg.DataDir) || filesys.SameFile("/var/lib/mariadb", in.cfg.DataDir)
}
