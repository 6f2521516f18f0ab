//go:build !windows

package main

import "github.com/spf13/cobra"

// defaultConfig is where packages install the configuration.
const defaultConfig = "/etc/witnessd/witness-agent.yaml"

// serviceCommands returns nothing: services exist only on Windows.
func serviceCommands() []*cobra.Command { return nil }

// guardStarter returns nil: only Windows needs a watchdog process. Elsewhere the kernel or the supervisor fences.
func guardStarter(string) func() error { return nil }
