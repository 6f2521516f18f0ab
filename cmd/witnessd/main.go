// Command witnessd runs one Raft node of the witness, which decides which host of a database pair may accept writes.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/version"
)

// Exit codes, documented in docs/operations.md.
const (
	exitFailed = 1
	exitConfig = 2
	// exitDisk means that the disk hangs or fails. A supervisor may restart the node immediately.
	exitDisk = 75
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err := rootCommand().ExecuteContext(ctx)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "witnessd:", err)
	stop()
	os.Exit(exitCode(err))
}

func exitCode(err error) int {
	if _, ok := errors.AsType[*configError](err); ok {
		return exitConfig
	}
	return exitFailed
}

func rootCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "witnessd",
		Short: "run one node of a Raft witness for automatic database failover",
		Long: `witnessd is one of the three (or five) Raft nodes of a witness. For any number of database pairs, each a
primary and its synchronous standby (the mirror), the nodes decide together which host may accept writes.

Exit codes:
  0   success, or stopped by a signal
  1   failure
  2   invalid usage or configuration
  75  the node's disk hangs or fails: restart the node and check the disk`,
		Version:       version.Line("witnessd"),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args: usageArgs(func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown command %q; see witnessd --help", args[0])
			}
			return nil
		}),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.SetVersionTemplate("{{.Version}}\n")
	cmd.SetFlagErrorFunc(func(at *cobra.Command, err error) error {
		if at == cmd { // the root has only --version, so the flag was probably meant for run
			err = fmt.Errorf("%w; to run a node: witnessd run --config FILE", err)
		}
		return &configError{err}
	})
	cmd.AddCommand(runCommand(), configCommand(), recoverCommand(), restoreCommand(), versionCommand())
	return cmd
}

// usageArgs makes an argument check fail with the exit code for usage errors.
func usageArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if err := check(cmd, args); err != nil {
			return &configError{err}
		}
		return nil
	}
}
