package agentcmd

import (
	"context"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/cmd/witness-agent/cluster"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/version"
)

func runCommand() *cobra.Command {
	var path string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "run",
		Short: "run the agent in the foreground",
		Long: `Run the agent until SIGTERM or SIGINT. The databases keep running and the next agent adopts them: restart
the agent within one lease, or pause the pair first. SIGHUP is ignored. Certificates and passwords are
reloaded automatically; a configuration change needs a restart.

When the host shuts down, the agent first switches its primaries over and stops its databases, within 90 s.
Under systemd it detects a shutdown itself; elsewhere send it SIGUSR1 and wait until it exits.

A cluster node that is alone needs the agent for its quorum. "systemctl restart" keeps the vote, and
"systemctl stop" ends it. Without systemd, the agent of such a node stops only on a second signal.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logs := openDaemonLog(cmd)
			defer agent.CloseInheritedSockets()
			return runAgent(cmd.Context(), path, insecure, logs)
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().BoolVar(&insecure, "insecure", false,
		"disable TLS, so that anyone can impersonate any peer (for tests only)")
	return cmd
}

// flushTimeout is how long an exit waits for the log. It is short, because the next agent must start within the lease,
// and "fence at-end" starts only after the exit.
const flushTimeout = 200 * time.Millisecond

// openDaemonLog returns the log of a command that must outlive its terminal and its log reader. The error that the
// command returns goes there too.
func openDaemonLog(cmd *cobra.Command) *logqueue.Queue {
	proc.IgnoreHangup()
	logs := logqueue.New(cmd.ErrOrStderr())
	cmd.Root().SetErr(logs.Flushing(flushTimeout))
	return logs
}

// runAgent runs the agent of a configuration until ctx ends.
func runAgent(ctx context.Context, path string, insecure bool, logs *logqueue.Queue) error {
	defer logs.Flush(flushTimeout)
	c, err := config.Load(path)
	if err != nil {
		return cmdline.WrapUsage(err)
	}
	log := logs.Logger(c.Log.Level, c.Log.Format)
	c.Insecure = insecure
	closed, err := c.RestrictPermissions()
	for _, what := range closed {
		log.WarnContext(ctx, "removed other users' access", "what", what)
	}
	if err != nil {
		return cmdline.WrapUsage(err)
	}
	startGuard, err := newGuardStarter(path)
	if err != nil {
		return cmdline.WrapUsage(err)
	}
	raiseProcsForGates(c)
	proc.RaisePriority()
	a, err := agent.New(c, agent.Options{
		Logger: log, Version: version.Current().String(), StartGuard: startGuard, Control: true,
	})
	if err != nil {
		return err
	}
	defer cluster.ResumeInBackground(ctx, c, log)()
	return runUntilStopped(ctx, a, log)
}

// raiseProcsForGates doubles GOMAXPROCS if a gate is configured, unless the administrator has set it. A gate thread
// that waits for data occupies a scheduler slot, which must not delay leases or other gates.
func raiseProcsForGates(c config.Config) {
	gated := slices.ContainsFunc(c.Instances, func(i config.Instance) bool { return i.Gate.Listen != "" })
	if gated && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2 * runtime.GOMAXPROCS(0))
	}
}
