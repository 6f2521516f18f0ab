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

// tool prepares one of MariaDB's programs, to run as the instance's owner and to end with ctx.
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

// bound has a program end with the agent: one that went on would write beside the next agent's. The kernel counts the
// thread that starts it, so its caller stays on that until release is called.
func bound(cmd *exec.Cmd) (release func()) {
	runtime.LockOSThread()
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return runtime.UnlockOSThread
}

// toolError adds what a program said to how it ended.
func toolError(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return fmt.Errorf("%w: %s", err, lastLines(string(exit.Stderr)))
	}
	return err
}

// unknownValue matches the value of an option that a program rejects. It may be a secret, and errors reach the witness.
var unknownValue = regexp.MustCompile(`(unknown variable '[^=\n]*)=.*`)

// lastLines is the end of what a program said, on one line.
func lastLines(text string) string {
	const most = 4
	lines := strings.Split(strings.TrimSpace(unknownValue.ReplaceAllString(text, "$1'")), "\n")
	return strings.Join(lines[max(0, len(lines)-most):], "; ")
}
