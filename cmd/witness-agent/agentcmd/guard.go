package agentcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/watchdog"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

func fenceGuardCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "guard",
		Short: "fence the databases whenever a lease expires (run by the agent)",
		Long: `Stop this host's databases when their write lease expires while the agent is dead or frozen. The agent starts
this watchdog process itself, unless its supervisor's watchdog fits every lease. The process ignores SIGTERM,
and exits by itself within a lease after its agent.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logs := openDaemonLog(cmd)
			defer logs.Flush(flushTimeout)
			input := bufio.NewReader(cmd.InOrStdin())
			c, err := watchdog.ReadConfig(input)
			if err != nil {
				return err
			}
			proc.RaisePriority()
			log := logs.Logger(c.Log.Level, c.Log.Format).With("command", "fence guard")
			// A signal to all processes of this program, as from killall, must not end the agent and its fence together.
			ctx := context.WithoutCancel(cmd.Context())
			return watchdog.Guard(ctx, c, watchdog.KeeperOptions{Logger: log}, input, cmd.OutOrStdout())
		},
	}
	cmd.Flags().String("config", defaultConfig, "the agent's configuration `file`, whose text the agent sends")
	return cmd
}

// newGuardStarter returns a function that starts `fence guard` with the configuration as it is now.
func newGuardStarter(path string) (watchdog.StartFunc, error) {
	text, err := configfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return func() (watchdog.Process, error) {
		p, err := startGuardProcess(path)
		if err != nil {
			return watchdog.Process{}, fmt.Errorf("start the watchdog process: %w", err)
		}
		p.Config = text
		return p, nil
	}, nil
}

func startGuardProcess(path string) (watchdog.Process, error) {
	cmd, err := newDetachedCommand(path, "fence", "guard")
	if err != nil {
		return watchdog.Process{}, err
	}
	stdin, input, err := os.Pipe()
	if err != nil {
		return watchdog.Process{}, err
	}
	defer stdin.Close()
	output, stdout, err := os.Pipe()
	if err != nil {
		return watchdog.Process{}, errors.Join(err, input.Close())
	}
	defer stdout.Close()
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	if err := cmd.Start(); err != nil {
		return watchdog.Process{}, errors.Join(err, input.Close(), output.Close())
	}
	go func() { _ = cmd.Wait() }() // the end of the output tells the agent of the exit
	return watchdog.Process{Input: input, Output: output, Kill: func() { _ = cmd.Process.Kill() }}, nil
}
