package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/version"
	"github.com/witnessd/witnessd/witnessd"
)

// defaultConfig is where packages install the configuration.
const defaultConfig = "/etc/witnessd/witnessd.yaml"

const (
	// flushTimeout is how long an exit waits for the log.
	flushTimeout = 2 * time.Second
	// faultFlushTimeout is shorter, because a faulty leader keeps its leadership until it has exited.
	faultFlushTimeout = 250 * time.Millisecond
)

func loadConfig(path string) (witnessd.Config, error) {
	c, err := witnessd.LoadConfig(path)
	if err != nil {
		return c, cmdline.WrapUsage(err)
	}
	return c, nil
}

func runCommand() *cobra.Command {
	var path string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "run",
		Short: "run this node until it is stopped",
		Long: `Run this node until SIGTERM or SIGINT. The leader transfers leadership before it exits, so a rolling restart
causes no downtime: restart one node at a time, and wait until it is back.

SIGHUP is ignored. Certificates and revocation lists are reloaded automatically; configuration changes need a restart.

A data directory that was created with --insecure can only be opened with --insecure, and vice versa. To move a witness
to TLS, see docs/guides/certificates.md.`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			proc.IgnoreHangup()
			logs := logqueue.New(cmd.ErrOrStderr())
			defer logs.Flush(flushTimeout)
			cmd.Root().SetErr(logs.Flushing(flushTimeout)) // for the error that this command returns
			return runNode(cmd.Context(), path, insecure, logs)
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().BoolVar(&insecure, "insecure", false,
		"disable TLS: anyone who can reach a port has full access (for tests only)")
	return cmd
}

// runNode runs the node of a configuration until ctx ends.
func runNode(ctx context.Context, path string, insecure bool, logs *logqueue.Queue) error {
	c, err := loadConfig(path)
	if err != nil {
		return err
	}
	c.Insecure = insecure
	restrictIfEmpty(c.DataDir)
	if err := errors.Join(c.CheckPermissions(), c.CheckRecovery()); err != nil {
		return cmdline.WrapUsage(err)
	}
	log := logs.Logger(c.Log.Level, c.Log.Format)
	feedWatchdog, err := openWatchdog(log)
	if err != nil {
		log.ErrorContext(ctx, "watchdog is not active", "error", err)
	}
	n, err := witnessd.New(c, witnessd.Options{
		Log: log, Version: version.Current().String(), MachineNames: witnessd.LookupMachineNames,
		OnFault: func(err error) { exitOnFault(logs, err) }, OnProgress: feedWatchdog,
	})
	if err != nil {
		return err
	}
	return n.Run(ctx)
}

// restrictIfEmpty makes a new volume private, which has nothing yet that others could have read. The check of the
// permissions reports a failure.
func restrictIfEmpty(dir string) {
	entries, err := os.ReadDir(dir)
	if err == nil && (len(entries) == 0 || (len(entries) == 1 && entries[0].Name() == "lost+found")) {
		_ = os.Chmod(dir, 0o700) //nolint:gosec // It is a directory.
	}
}

// exitOnFault exits without closing anything, because closing would wait for whatever hangs.
func exitOnFault(logs *logqueue.Queue, err error) {
	_, _ = fmt.Fprintln(logs.Flushing(faultFlushTimeout), "witnessd: this node cannot continue:", err)
	os.Exit(exitFault) //nolint:forbidigo // an orderly shutdown could hang on the failed disk
}
