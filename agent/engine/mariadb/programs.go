//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
)

// The programs that the engine uses, by their names since 10.5.
const (
	serverProgram  = "mariadbd"
	binlogProgram  = "mariadb-binlog"
	backupProgram  = "mariadb-backup"
	unpackProgram  = "mbstream"
	optionsProgram = "my_print_defaults"
)

// program finds one of MariaDB's programs.
func (e *Engine) program(name string) (string, error) {
	places := []string{"/usr/sbin", "/usr/bin", "/usr/local/mysql/bin", "/usr/local/bin", "/usr/libexec"}
	if e.cfg.BinDir != "" {
		places = []string{e.cfg.BinDir}
	}
	for _, dir := range places {
		file := filepath.Join(dir, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file, nil
		}
	}
	do := "install MariaDB's server, or set bin_dir"
	if name == backupProgram || name == unpackProgram {
		do = "install the package mariadb-backup, or set bin_dir"
	}
	return "", fmt.Errorf("%s is not in %s: %s", name, strings.Join(places, ", "), do)
}

// tool prepares a MariaDB program that runs as the instance's OS user and is killed when ctx is done.
func (e *Engine) tool(ctx context.Context, name string, args ...string) (*exec.Cmd, error) {
	file, err := e.program(name)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, file, args...)
	cmd.Dir, cmd.Env = "/", append(e.environment(), "TZ=UTC")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: e.user.Credential, Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd, nil
}

// bound makes the kernel kill cmd when the agent exits, so that it cannot keep writing under the next agent. The
// signal is tied to the starting thread, so the caller is locked to its thread until release is called.
func bound(cmd *exec.Cmd) (release func()) {
	runtime.LockOSThread()
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return runtime.UnlockOSThread
}

// toolError adds a program's last error output to its exit error.
func toolError(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return fmt.Errorf("%w: %s", err, lastLines(string(exit.Stderr)))
	}
	return err
}

// unknownValue matches the value of an option that a program rejects. It may be a secret, and errors reach the witness.
var unknownValue = regexp.MustCompile(`(unknown variable '[^=\n]*)=.*`)

// lastLines joins the last lines of a program's output into one, with rejected option values removed.
func lastLines(text string) string {
	const most = 4
	lines := strings.Split(strings.TrimSpace(unknownValue.ReplaceAllString(text, "$1'")), "\n")
	return strings.Join(lines[max(0, len(lines)-most):], "; ")
}
