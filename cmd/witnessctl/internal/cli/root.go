package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const program = "witnessctl"

const rootHelp = `witnessctl manages database pairs (a primary and its synchronous standby, the mirror) through the
witness, the Raft cluster that decides on failovers. It also manages the corosync clusters that use the
witness as their quorum device.

List the witness nodes with --endpoint, in WITNESS_ENDPOINTS or in ~/.config/witnessctl.yaml. Any node
accepts any request; if one is down, the others are tried.`

const examples = `  witnessctl pair list
  witnessctl pair explain sales
  witnessctl pair switchover sales --reason "patch db1"
  witnessctl pair list -o json | jq '.pairs[] | select(.failover_ready | not) | .name'`

// rootCommand builds the command tree.
func (r *runner) rootCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: program, Short: "show and change the pairs of a witness",
		Long: rootHelp + "\n\n" + exitCodesHelp(), Example: examples,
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
		r.eventsCommand(), r.reportCommand(), r.statusCommand(), r.whatIf(),
		r.consoleCommand(), r.nodeCommand(), r.snapshotCommand(), r.witnessCommand(), r.certsCommand(), r.tokenCommand(),
		r.clusterCommand(), r.demoCommand(), r.versionCommand())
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
	cmd.SuggestionsMinimumDistance = 2
	text := fmt.Sprintf("%s has no command %q", cmd.CommandPath(), args[0])
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		text += "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return fmt.Errorf("%s", text)
}

// exactArgs requires exactly the named arguments.
func exactArgs(want ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < len(want):
			return fmt.Errorf("%s needs %s", cmd.CommandPath(), strings.Join(want[len(args):], " and "))
		case len(args) > len(want):
			return fmt.Errorf("%s does not take %q", cmd.CommandPath(), args[len(want)])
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
