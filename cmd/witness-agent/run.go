package main

import (
	"context"
	"io"
	"log/slog"
	"os"
	"runtime"
	"slices"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/hangup"
	"github.com/witnessd/witnessd/internal/version"
)

func runCommand() *cobra.Command {
	var path string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the agent until it is told to stop",
		Long: `Run the agent until SIGTERM or SIGINT. Databases are then left as they are, for the next start to take
over: start it again within one lease, or pause the pair before. It goes on when the session ends that has started it
(SIGHUP): certificates and passwords are read anew by themselves, the configuration at a start.

When the host shuts down, the agent first hands its primaries over and stops its databases, within 90 s. Under systemd
it detects a shutdown by itself; elsewhere send it SIGUSR1 and wait until it exits.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hangup.Outlive()
			return runAgent(cmd.Context(), path, insecure, cmd.ErrOrStderr())
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration file")
	cmd.Flags().BoolVar(&insecure, "insecure", false,
		"no TLS: whoever reaches a port can be anybody (for tests only)")
	return cmd
}

// runAgent runs the agent of a configuration until ctx ends.
func runAgent(ctx context.Context, path string, insecure bool, logs io.Writer) error {
	c, err := config.Load(path)
	if err != nil {
		return &configError{err}
	}
	log := newLogger(logs, c.Log)
	c.Insecure = insecure
	closed, err := c.CloseAtRest()
	for _, what := range closed {
		log.WarnContext(ctx, "it was open to others, and is closed now", "what", what)
	}
	if err != nil {
		return &configError{err}
	}
	giveGatesRoom(c)
	a, err := agent.New(c, agent.Options{
		Logger: log, Version: version.This().String(), StartGuard: guardian(path), Control: true,
	})
	if err != nil {
		return err
	}
	return runUntilStopped(ctx, a)
}

// giveGatesRoom lets the scheduler run more than there are processors, unless the administrator has set GOMAXPROCS: a
// gate's thread that waits for bytes holds one of them, and neither leases nor other gates shall wait for it.
func giveGatesRoom(c config.Config) {
	gated := slices.ContainsFunc(c.Instances, func(i config.Instance) bool { return i.Gate.Listen != "" })
	if gated && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2 * runtime.GOMAXPROCS(0))
	}
}

// newLogger is for a configuration that was checked.
func newLogger(w io.Writer, c config.Log) *slog.Logger {
	opts := &slog.HandlerOptions{}
	var level slog.Level
	if level.UnmarshalText([]byte(c.Level)) == nil {
		opts.Level = level
	}
	if c.Format == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}
