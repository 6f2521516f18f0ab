// Package service controls the process of a SQL Server instance. It starts and stops the process through its
// service manager, kills it with confirmation from the kernel, and reports unexpected exits immediately.
//
// It knows nothing about databases. On Linux an instance is a systemd unit or a command that the agent starts; on
// Windows it is a service. [Open] fails on Linux before 5.3, which lacks pidfd_open(2).
//
// The job sqlserver-systemd tests it under systemd, and the job wine under Wine. Wine does not cover recovery actions,
// ACLs, other accounts, sleep, virus scanners or SQL Server's own service.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// pollInterval is the wait between two checks of a service that is changing its state.
const pollInterval = 5 * time.Millisecond

// Config selects how the process is controlled. Exactly one of Unit, Command and WindowsService is set.
type Config struct {
	// Unit is the systemd unit (Linux): mssql-server.service.
	Unit string `yaml:"unit"`
	// Command starts the process in the foreground (Linux): the program's absolute path and its arguments. A
	// running process is identified by exactly this command line.
	Command []string `yaml:"command"`
	// Output is the file for the output of Command; "" discards it.
	Output string `yaml:"output"`
	// WindowsService is the service's name (Windows): MSSQLSERVER, or MSSQL$NAME for a named instance.
	WindowsService string `yaml:"windows_service"`
}

// Validate returns the first error in the configuration.
func (c Config) Validate() error {
	kinds := 0
	for _, set := range []bool{c.Unit != "", len(c.Command) > 0, c.WindowsService != ""} {
		if set {
			kinds++
		}
	}
	switch {
	case kinds != 1:
		return errors.New("exactly one of unit, command and windows_service must be set")
	case len(c.Command) > 0 && !filepath.IsAbs(c.Command[0]):
		return fmt.Errorf("command must begin with an absolute path, not %q", c.Command[0])
	case c.Output != "" && (len(c.Command) == 0 || !filepath.IsAbs(c.Output)):
		return fmt.Errorf("output (%q) must be an absolute path, and goes with command only", c.Output)
	default:
		return nil
	}
}

// Process describes the instance's process.
type Process struct {
	// PID is the database engine's process. On Linux it is the watchdog's until that has forked the engine.
	PID int
	// Run differs after every start, even if the PID is reused.
	Run     string
	Running bool
}

// Service controls one instance's process. It is safe for concurrent use.
type Service interface {
	// Look finds the process, even if the agent did not start it.
	Look(ctx context.Context) (Process, error)
	// Start starts the process unless it is running. It does not wait until logins are accepted.
	Start(ctx context.Context) error
	// Stop shuts the process down through its service manager, within ctx. The exit is not sent to Exits.
	Stop(ctx context.Context) error
	// Kill kills the process, and again if it is restarted during the call. It returns nil only once the kernel
	// reports the exit, which is not sent to Exits.
	Kill(ctx context.Context) error
	// Exits delivers the unexpected exits of every process that Look or Start has seen.
	Exits() <-chan engine.Exit
	// RestartGate is [StartWarnings] as one line; "" if nothing else would start the process.
	RestartGate(ctx context.Context) (string, error)
	// Close stops watching the process and leaves it running.
	Close() error
}

// Open returns the configured service without starting it.
func Open(c Config, log *slog.Logger) (Service, error) {
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("service: %w", err)
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return openService(c, log)
}

// CheckControl returns an error, with the remedy, if the agent lacks the rights to fence the instance. It is
// cheap and has no side effects. A Service opts in by implementing the method CheckControl(context.Context) error.
func CheckControl(ctx context.Context, s Service) error {
	if checker, ok := s.(interface{ CheckControl(context.Context) error }); ok {
		return checker.CheckControl(ctx)
	}
	return nil
}

// StartDependents starts, in the background, the Windows services that depend on the instance: those that Stop
// and Kill have stopped, and SQL Server Agent. Call it only when the instance has its proper role, because a
// local job bypasses the gate and could commit on a former principal. It can be repeated, and does nothing on
// Linux.
func StartDependents(ctx context.Context, s Service) error {
	if starter, ok := s.(interface{ StartDependents(context.Context) error }); ok {
		return starter.StartDependents(ctx)
	}
	return nil
}
