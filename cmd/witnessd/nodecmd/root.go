// Package nodecmd implements the witnessd command line: run, config, found, recover, restore and version.
package nodecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/version"
)

// Exit codes, documented in docs/operations.md.
const (
	exitFailed = 1
	exitConfig = 2
	// exitFault means that the node cannot continue: see witnessd.Options.OnFault. A supervisor may restart it
	// immediately.
	exitFault = 75
)

// Run executes the command in args, prints any error to standard error, and returns the exit code.
func Run(ctx context.Context, args []string) int {
	cmd := Command()
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(ctx); err != nil {
		cmd.PrintErrln("witnessd:", err)
		return exitCode(err)
	}
	return 0
}

func exitCode(err error) int {
	if cmdline.IsUsageError(err) {
		return exitConfig
	}
	return exitFailed
}

// Command returns the tree of commands.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "witnessd",
		Short: "run one node of a Raft witness for automatic database failover",
		Long: `witnessd is one of the three (or five) Raft nodes of a witness. For any number of database pairs, each a
primary and its synchronous standby (the mirror), the nodes decide together which host may accept writes.

Messages cite the manual as docs/...: it is in /usr/share/witnessd/docs, and in every release archive.

Exit codes:
  0   success, or stopped by a signal
  1   failure
  2   invalid usage or configuration
  75  the node cannot continue, for example because its disk hangs or fails: restart it and read its log`,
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
	cmd.SetUsageFunc(cmdline.PrintUsage)
	cmd.SetFlagErrorFunc(func(at *cobra.Command, err error) error {
		if at == cmd { // the root has only --version, so the flag was probably meant for run
			err = fmt.Errorf("%w; to run a node: witnessd run --config FILE", err)
		}
		return cmdline.WrapUsage(err)
	})
	cmd.AddCommand(runCommand(), configCommand(), foundCommand(), recoverCommand(), restoreCommand(), versionCommand())
	cmd.Flags().BoolP("version", "v", false, "print the version")
	cmd.InitDefaultHelpCmd()
	cmd.InitDefaultCompletionCmd()
	restyleBuiltins(cmd)
	return cmd
}

// restyleBuiltins makes the summaries of the commands that cobra adds start with a lower-case verb, like ours.
func restyleBuiltins(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.Name() == "help" {
			cmd.Short = "show help for a command"
		}
		cmd.Short = strings.Replace(cmd.Short, "Generate ", "generate ", 1)
		restyleBuiltins(cmd)
	}
}

// usageArgs makes an argument check fail with the exit code for usage errors.
func usageArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if err := check(cmd, args); err != nil {
			return cmdline.WrapUsage(err)
		}
		return nil
	}
}
