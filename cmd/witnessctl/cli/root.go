package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
)

const program = "witnessctl"

const rootHelp = `witnessctl manages database pairs (a primary and its synchronous standby, the mirror) through the
witness, the Raft cluster that decides on failovers.

Everyday commands:
  pair list              all pairs, problems first
  pair show NAME         a pair's primary, lag and readiness
  pair explain NAME      why a pair would not fail over, and what to do
  pair switchover NAME   swap primary and mirror without data loss
  pair configure NAME    change database settings on every host
  pair restart NAME      restart the databases, one at a time
  host drain HOST        make a host safe to reboot; undrain ends that
  events                 what happened, and who did it
  status                 the witness nodes and their quorum
  console                the web console

Name the witness nodes with --endpoint, in WITNESS_ENDPOINTS or in ~/.config/witnessctl.yaml. Any node accepts any
request. Add --help to a command for its flags and examples.

Messages cite the manual as docs/...: it is in /usr/share/witnessd/docs, and in every release archive.`

// rootCommand builds the command tree.
func (r *runner) rootCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: program, Short: "show and change the pairs of a witness",
		Long:         rootHelp,
		SilenceUsage: true, SilenceErrors: true,
		Args: cobra.ArbitraryArgs,
	}
	version := cmd.Flags().BoolP("version", "v", false, "print the version")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *version && len(args) == 0 {
			return r.runE(r.printVersion)(cmd, args)
		}
		return missingSubcommand(cmd, args)
	}
	r.globals.defineFlags(cmd.PersistentFlags())
	cmd.AddCommand(r.pairCommand(), r.replicaCommand(), r.hostCommand(), r.fleetCommand(), r.procedureCommand(),
		r.applyCommand(), r.exportCommand(), r.eventsCommand(), r.reportCommand(), r.statusCommand(), r.whatIf(),
		r.consoleCommand(), r.nodeCommand(), r.snapshotCommand(), r.witnessCommand(), r.certsCommand(), r.tokenCommand(),
		r.clusterCommand(), r.demoCommand(), r.supportBundleCommand(), r.versionCommand())
	cmdline.GroupCommands(cmd,
		cmdline.Group{Title: "Manage databases and clusters", Commands: "pair replica apply export cluster"},
		cmdline.Group{Title: "Do maintenance", Commands: "host fleet procedure what-if"},
		cmdline.Group{Title: "Monitor and diagnose", Commands: "status events console report support-bundle"},
		cmdline.Group{Title: "Try, install and run the witness", Commands: "demo witness node token certs snapshot"})
	cmd.SetUsageFunc(cmdline.PrintUsage)
	cmd.SetFlagErrorFunc(explainFlagError)
	registerCompletion(cmd, "output", cobra.FixedCompletions([]string{outputTable, outputJSON, outputYAML},
		cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// groupCommand returns a command that only holds subcommands.
func groupCommand(use, short, long string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.ArbitraryArgs, RunE: missingSubcommand}
	cmd.AddCommand(subcommands...)
	return cmd
}

// missingSubcommand handles a group command that was run without a valid subcommand.
func missingSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		if err := cmd.Help(); err != nil {
			return err
		}
		return fmt.Errorf("%s needs a command", cmd.CommandPath())
	}
	return unknownCommandError(cmd, args[0])
}

// exactArgs requires exactly the named arguments.
func exactArgs(want ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < len(want):
			return fmt.Errorf("%s needs %s", cmd.CommandPath(), strings.Join(want[len(args):], " and "))
		case len(args) > len(want):
			extra := args[len(want)]
			if _, err := time.ParseDuration(extra); err == nil && cmd.Flags().Changed("wait") {
				return fmt.Errorf("%s does not take %q; write --wait=%[2]s", cmd.CommandPath(), extra)
			}
			return fmt.Errorf("%s does not take %q", cmd.CommandPath(), extra)
		}
		return nil
	}
}

// optionalArg accepts at most one argument.
func optionalArg(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return fmt.Errorf("%s does not take %q", cmd.CommandPath(), args[1])
	}
	return nil
}

// Command returns the tree of commands, for documentation. [Run] executes one.
func Command() *cobra.Command { return (&runner{}).rootCommand() }
