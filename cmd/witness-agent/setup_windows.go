package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/witnessd/witnessd/agent/config"
)

// findDatabases finds nothing: the agent manages PostgreSQL and MariaDB only on Linux.
func findDatabases() ([]config.Instance, error) { return nil, nil }

func (s *setup) runDatabase(context.Context) error {
	return &configError{errors.New("on Windows, setup prepares only SQL Server")}
}

// begin installs the agent as a Windows service, unless it is one, and starts it.
func (s *setup) begin(context.Context) error {
	if !s.start {
		s.printLine("next: start the agent (witness-agent service install, then witness-agent service start)")
		return nil
	}
	manager, err := mgr.Connect()
	if err != nil {
		return fmt.Errorf("connect to the service control manager (run this as administrator): %w", err)
	}
	defer manager.Disconnect()
	agent, err := manager.OpenService(serviceName)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		if err := s.installService(); err != nil {
			return err
		}
		agent, err = manager.OpenService(serviceName)
	}
	if err != nil {
		return fmt.Errorf("open service %s: %w", serviceName, err)
	}
	defer agent.Close()
	if err := agent.Start(); err != nil && !errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
		return fmt.Errorf("start service %s: %w; the application event log has its messages", serviceName, err)
	}
	s.printLine("started the agent and enabled it at boot")
	return nil
}

func (s *setup) installService() error {
	path, err := filepath.Abs(s.path)
	if err != nil {
		return fmt.Errorf("find the configuration: %w", err)
	}
	return installService(path, "", "")
}

func isTerminal(f *os.File) bool {
	var mode uint32
	return windows.GetConsoleMode(windows.Handle(f.Fd()), &mode) == nil
}

// hideInput turns a console's echo off until restore is called.
func hideInput(console *os.File) (restore func() error, err error) {
	handle := windows.Handle(console.Fd())
	var before uint32
	if err := windows.GetConsoleMode(handle, &before); err != nil {
		return nil, err
	}
	restore = func() error { return windows.SetConsoleMode(handle, before) }
	return restore, windows.SetConsoleMode(handle, before&^windows.ENABLE_ECHO_INPUT)
}
