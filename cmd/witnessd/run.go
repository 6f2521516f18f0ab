package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/hangup"
	"github.com/witnessd/witnessd/internal/version"
	"github.com/witnessd/witnessd/witnessd"
)

// defaultConfig is where packages install the configuration.
const defaultConfig = "/etc/witnessd/witnessd.yaml"

// configError marks what the user must mend on the command line or in the configuration.
type configError struct{ err error }

func (e *configError) Error() string { return e.err.Error() }
func (e *configError) Unwrap() error { return e.err }

func load(path string) (witnessd.Config, error) {
	c, err := witnessd.LoadConfig(path)
	if err != nil {
		return c, &configError{err}
	}
	return c, nil
}

func runCommand() *cobra.Command {
	var path string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run this node until it is told to stop",
		Long: `Run this node until SIGTERM or SIGINT. A node that leads hands over to another one first, so that
nobody notices: restart the nodes one after the other, each when the one before is back. It goes on when the session
ends that has started it (SIGHUP): certificates and lists are read anew by themselves, the configuration at a start.

A data directory that was begun with --insecure is never opened without it, nor the other way round: docs/operations.md
says how a witness gets from there to TLS.`,
		Args: usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			hangup.Outlive()
			c, err := load(path)
			if err != nil {
				return err
			}
			c.Insecure = insecure
			if err := errors.Join(c.CheckAtRest(), c.CheckRecovery()); err != nil {
				return &configError{err}
			}
			n, err := witnessd.New(c, witnessd.Options{
				Log: witnessd.NewLogger(cmd.ErrOrStderr(), c.Log), Version: version.This().String(), OnFault: fault,
			})
			if err != nil {
				return err
			}
			return n.Run(cmd.Context())
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration file")
	cmd.Flags().BoolVar(&insecure, "insecure", false,
		"no TLS: whoever reaches a port may pretend to be anybody (for tests only)")
	return cmd
}

// fault ends the process without closing anything: what would be waited for is what hangs.
func fault(err error) {
	fmt.Fprintln(os.Stderr, "witnessd: this node must not go on:", err)
	os.Exit(exitDisk)
}
