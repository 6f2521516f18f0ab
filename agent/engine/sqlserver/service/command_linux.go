package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

// command is a process that the agent starts itself. It is identified by its command line, so one that an earlier
// agent or an operator started is found too.
type command struct {
	args   []string
	output string
}

func (c *command) name() string { return filepath.Base(c.args[0]) }

// findProcesses lists the processes with exactly this command line. The engine is a fork of the watchdog, so both
// match.
func (c *command) findProcesses(context.Context) (processes, error) {
	want := []byte(strings.Join(c.args, "\x00") + "\x00")
	pids, err := listPIDs()
	all := liveProcesses(slices.DeleteFunc(pids, func(pid int) bool { return !bytes.Equal(commandLine(pid), want) }))
	return processes{main: firstRoot(all), all: all}, err
}

func (c *command) start(context.Context) error {
	cmd := exec.Command(c.args[0], c.args[1:]...)
	if c.output != "" {
		out, err := os.OpenFile(c.output, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return fmt.Errorf("open its output: %w", err)
		}
		defer out.Close()
		cmd.Stdout = out
		cmd.Stderr = out
	}
	cmd.Dir = "/"
	// The database must not inherit systemd's variables for the agent.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TZ=" + os.Getenv("TZ")}
	// Use a new session: the process must outlive the agent, and must not receive signals from the agent's
	// terminal.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // reap the child; the watcher reports the exit
	return nil
}

// stop signals the watchdog and the engine, as Microsoft's Pacemaker agent does.
func (c *command) stop(ctx context.Context) error {
	found, err := c.findProcesses(ctx)
	for _, p := range found.all {
		err = errors.Join(err, p.Signal(unix.SIGTERM))
	}
	return err
}

// preventRestart has nothing to do: only this agent starts the command.
func (c *command) preventRestart(context.Context) error { return nil }

// checkStarts checks the unit of Microsoft's package if that runs the same program, because the agent would take its
// process for the command's.
func (c *command) checkStarts(ctx context.Context) ([]engine.Warning, error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return pacemakerWarnings(ctx, pacemakerConfig, packagedUnit) // systemd does not run here
	}
	values, err := showUnit(ctx, packagedUnit, "LoadState", "ExecStart")
	if err != nil {
		return nil, err
	}
	if values["LoadState"] == "loaded" && strings.Contains(values["ExecStart"], "path="+c.args[0]+" ;") {
		return (&unit{unit: packagedUnit}).checkStarts(ctx)
	}
	return pacemakerWarnings(ctx, pacemakerConfig, packagedUnit)
}
