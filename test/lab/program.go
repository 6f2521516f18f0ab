//go:build unix

package lab

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// This file builds and starts third-party clients and services on the machines of a lab.

const installHint = "make tools FOR=nightly installs what the suites need"

// ProgramMachine is a network namespace of a lab.
type ProgramMachine interface{ Do(func() error) error }

// Program is a program that reads and prints lines.
type Program struct {
	Input io.Writer
	Lines <-chan string // closed when the program has exited
}

// newCommand gives a program a session of its own, like the lab's servers. Linux may share the CPU by session.
func newCommand(ctx context.Context, command []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// StartProgram starts a program, which is killed when ctx ends. Its error output goes to log.
func StartProgram(ctx context.Context, machine ProgramMachine, log io.Writer, command ...string) (*Program, error) {
	cmd := newCommand(ctx, command)
	cmd.Stderr = log
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := machine.Do(cmd.Start); err != nil {
		return nil, fmt.Errorf("start %s (%s): %w", command[0], installHint, err)
	}
	lines := make(chan string, 1)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(output); s.Scan(); {
			select {
			case lines <- s.Text():
			case <-ctx.Done():
			}
		}
		_ = cmd.Wait() // the reader of Lines reports the exit
	}()
	return &Program{input, lines}, nil
}

// StartService starts a program that appends its output to a file, and is killed when ctx ends.
func StartService(ctx context.Context, machine ProgramMachine, logPath string, command ...string) error {
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := newCommand(ctx, command)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	if err := machine.Do(cmd.Start); err != nil {
		return fmt.Errorf("start %s (%s): %w", command[0], installHint, err)
	}
	go func() { _ = cmd.Wait() }() // its clients notice an exit
	return nil
}

// RunProgram runs a command to its end. An error includes its output.
func RunProgram(ctx context.Context, command ...string) error {
	if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s (%s): %w\n%s", strings.Join(command, " "), installHint, err, out)
	}
	return nil
}

// Java returns the start of a command line, with a directory and some of Debian's jars as the class path.
func Java(dir string, jars ...string) []string {
	path := strings.Join(append([]string{dir}, jars...), ":/usr/share/java/")
	return []string{"java", "-Xmx64m", "-XX:TieredStopAtLevel=1", "-cp", path}
}
