//go:build linux

package instance

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// errorTailLines is how many lines of a failed program's output its error includes.
const errorTailLines = 12

// longestLine limits a line of output, in bytes. pg_waldump prints each record on one line, and a commit record
// lists all its invalidations.
const longestLine = 4 << 20

// Command prepares one of PostgreSQL's binaries, to run as the instance's owner in a process group of its
// own, which is killed when ctx ends.
func (in *Instance) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(in.BinDir(), program), args...)
	cmd.Dir = "/" // The instance's owner may have no access to the agent's working directory.
	cmd.Env = append(in.Environment(), "TZ=UTC", "PG_COLOR=never")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Credential: dbuser.CurrentCredential(in.User), Setpgid: true,
		// A tool that outlived its agent would write into the next agent's clone.
		Pdeathsig: syscall.SIGKILL,
	}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}

// Output runs a short-lived program and returns its standard output.
func (in *Instance) Output(ctx context.Context, program string, args ...string) (string, error) {
	runtime.LockOSThread() // Pdeathsig is tied to the thread that started the child.
	defer runtime.UnlockOSThread()
	cmd := in.Command(ctx, program, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}

// StreamTool runs a program and passes each line of its standard output and standard error to line.
func (in *Instance) StreamTool(
	ctx context.Context, line func(string), program string, args ...string,
) error {
	return streamOutput(ctx, in.Command(ctx, program, args...), program, line)
}

// RunShell runs an administrator's command for the data directory dir, which may be a clone beside the real one. name
// identifies the command in errors, because its text may hold secrets.
func (in *Instance) RunShell(ctx context.Context, name, command, dir string) error {
	// The agent's death signals only its own child, so an outer shell passes that on to the whole process group.
	cmd := in.Command(ctx, "sh")
	cmd.Args = []string{"sh", "-c", `trap 'kill -KILL 0' TERM; /bin/sh -c "$0" & wait $!`, command}
	cmd.Path = "/bin/sh"
	cmd.Dir = dir
	cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM
	if dir != in.Cfg.DataDir {
		// pgBackRest would otherwise use the directory from its configuration.
		cmd.Env = append(cmd.Env, "PGDATA="+dir, "PGBACKREST_PG1_PATH="+dir)
	}
	return streamOutput(ctx, cmd, name, func(string) {})
}

// endOfOutput is written to a program's pipe after its exit. A background process may keep the pipe open, and a timeout
// would lose the last lines on a busy host, such as the one that shows that pg_rewind has changed the directory.
const endOfOutput = "\x00end of output"

func streamOutput(ctx context.Context, cmd *exec.Cmd, program string, line func(string)) error {
	runtime.LockOSThread() // Pdeathsig is tied to the thread that started the child.
	defer runtime.UnlockOSThread()
	reader, writer, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("%s: %w", program, err)
	}
	cmd.Stdout = writer
	cmd.Stderr = writer
	var last []string
	read := make(chan error, 1)
	go func() {
		defer reader.Close()
		scanner := bufio.NewScanner(reader)
		scanner.Buffer(nil, longestLine)
		scanner.Split(scanLines)
		for ended := false; !ended && scanner.Scan(); {
			var text string
			if text, ended = strings.CutSuffix(scanner.Text(), endOfOutput); text != "" || !ended {
				last = append(last[max(0, len(last)+1-errorTailLines):], text)
				line(text)
			}
		}
		read <- scanner.Err()
		_, _ = io.Copy(io.Discard, reader) // A process that still writes must neither block nor get SIGPIPE.
	}()
	err = proc.RunAtNormalPriority(cmd)
	_, errEnd := writer.WriteString(endOfOutput + "\n")
	_ = writer.Close()
	err = cmp.Or(<-read, err, errEnd)
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return fmt.Errorf("%s: %w: %s", program, err, strings.Join(last, "; "))
	}
	return nil
}

// scanLines splits at line feeds, and at the carriage returns that end progress lines.
func scanLines(data []byte, atEOF bool) (advance int, token []byte, err error) {
	if i := bytes.IndexAny(data, "\r\n"); i >= 0 {
		return i + 1, bytes.TrimSpace(data[:i]), nil
	}
	if atEOF && len(data) > 0 {
		return len(data), bytes.TrimSpace(data), nil
	}
	return 0, nil, nil
}
