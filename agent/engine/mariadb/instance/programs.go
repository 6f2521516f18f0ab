//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// The programs that the engine uses, by their names since 10.5.
const (
	ServerProgram  = "mariadbd"
	BinlogProgram  = "mariadb-binlog"
	BackupProgram  = "mariadb-backup"
	UnpackProgram  = "mbstream"
	OptionsProgram = "my_print_defaults"
)

// FindProgram returns the path of a MariaDB program in binDir or, if that is empty, in the standard locations.
func FindProgram(binDir, name string) (string, error) {
	places := []string{"/usr/sbin", "/usr/bin", "/usr/local/mysql/bin", "/usr/local/bin", "/usr/libexec"}
	if binDir != "" {
		places = []string{binDir}
	}
	for _, dir := range places {
		file := filepath.Join(dir, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file, nil
		}
	}
	do := "install MariaDB's server, or set bin_dir"
	if name == BackupProgram || name == UnpackProgram {
		do = "install the package mariadb-backup, or set bin_dir"
	}
	return "", fmt.Errorf("%s is not in %s: %s", name, strings.Join(places, ", "), do)
}

// Command prepares a MariaDB program that runs as the instance's OS user and is killed when ctx is done.
func (in *Instance) Command(ctx context.Context, name string, args ...string) (*exec.Cmd, error) {
	file, err := FindProgram(in.cfg.BinDir, name)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, file, args...)
	cmd.Dir, cmd.Env = "/", append(in.Environment(), "TZ=UTC")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: dbuser.CurrentCredential(in.user), Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd, nil
}

// ClientCommand prepares a program that logs in to the local server with the agent's account.
func (in *Instance) ClientCommand(ctx context.Context, name string, args ...string) (*exec.Cmd, error) {
	cmd, err := in.Command(ctx, name, args...)
	if err != nil {
		return nil, err
	}
	if in.cfg.User != in.user.Name {
		cmd.SysProcAttr.Credential = nil // unix_socket authentication checks the OS user.
	}
	if in.cfg.PasswordFile != "" {
		password, err := in.localPassword()
		if err != nil {
			return nil, fmt.Errorf("password_file: %w", err)
		}
		cmd.Env = append(cmd.Env, "MYSQL_PWD="+password)
	}
	return cmd, nil
}

// KillWithAgent makes the kernel kill cmd when the agent exits, so that it cannot keep writing under the next agent.
// The signal is tied to the starting thread, so the caller is locked to its thread until release is called.
func KillWithAgent(cmd *exec.Cmd) (release func()) {
	runtime.LockOSThread()
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return runtime.UnlockOSThread
}

// ToolError adds a program's last error output to its exit error.
func ToolError(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return fmt.Errorf("%w: %s", err, LastLines(string(exit.Stderr)))
	}
	return err
}

// unknownValue matches the value of an option that a program rejects. It may be a secret, and errors reach the witness.
var unknownValue = regexp.MustCompile(`(unknown variable '[^=\n]*)=.*`)

// LastLines joins the last lines of a program's output into one, with rejected option values removed.
func LastLines(text string) string {
	const most = 4
	lines := strings.Split(strings.TrimSpace(unknownValue.ReplaceAllString(text, "$1'")), "\n")
	return strings.Join(lines[max(0, len(lines)-most):], "; ")
}

// ErrorLines returns the last errors in a server's output, on one line.
func ErrorLines(output string) string {
	var found strings.Builder
	for line := range strings.Lines(output) {
		if _, text, is := strings.Cut(line, "[ERROR] "); is {
			found.WriteString(text)
		} else if strings.HasPrefix(line, "InnoDB: Failing assertion: ") { // The error after it names only the signal.
			found.WriteString(line)
		}
	}
	return LastLines(found.String())
}

// EnvironmentFile returns the file that stores the environment of an adopted server.
func (in *Instance) EnvironmentFile() string { return in.StateFile(agentfile.Environment) }

// Environment returns the environment for the server and its tools. An unreadable environment file is skipped, because
// a missing variable is better than no server. The engine warns about it separately.
func (in *Instance) Environment() []string {
	saved, _ := dbuser.LoadEnvironment(in.EnvironmentFile())
	return in.user.EnvironmentWith(saved, in.cfg.Environment)
}

// hasFinished reports whether a command's result is the program's own. If ctx ends just as the program exits, the error
// is that of the cancellation, and says nothing about the instance.
func hasFinished(ctx context.Context, cmd *exec.Cmd) bool {
	return ctx.Err() == nil && cmd.ProcessState != nil && cmd.ProcessState.Exited()
}

// FileMode returns the mode of the server's new files if its environment sets one, or 0. Despite its name, UMASK is
// that mode.
func (in *Instance) FileMode() os.FileMode {
	for _, variable := range in.Environment() {
		if value, found := strings.CutPrefix(variable, "UMASK="); found {
			mode, _ := strconv.ParseUint(value, 0, 32) // The server also takes an invalid one for 0.
			return os.FileMode(mode)&0o666 | 0o600
		}
	}
	return 0
}
