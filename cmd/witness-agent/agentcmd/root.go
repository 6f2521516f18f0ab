// Package agentcmd implements the command line of witness-agent, one file per command.
package agentcmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/cmd/witness-agent/cluster"
	"github.com/witnessd/witnessd/cmd/witness-agent/container"
	"github.com/witnessd/witnessd/cmd/witness-agent/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/version"
)

// Exit codes, documented in docs/operations.md. 1 is any other failure.
const (
	exitFailed = 1
	exitConfig = 2
	// exitIncomplete: conformance found no failure, but could not run every selected check.
	exitIncomplete = 3
	// exitUnsafe: the agent could not persist its state (its disk failed) and has fenced its databases.
	exitUnsafe = 70
)

// Run executes a command line and returns the exit code.
func Run(ctx context.Context, args []string) int {
	cmd := Command()
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(ctx); err != nil {
		if !errors.Is(err, errUnhealthy) {
			cmd.PrintErrln("witness-agent:", err)
		}
		return exitCode(err)
	}
	return 0
}

func exitCode(err error) int {
	switch {
	case errors.Is(err, agent.ErrUnsafe):
		return exitUnsafe
	case cmdline.IsUsageError(err):
		return exitConfig
	case errors.Is(err, errIncomplete):
		return exitIncomplete
	default:
		return exitFailed
	}
}

// Command returns the tree of commands.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "witness-agent",
		Short: "manage this host's databases for automatic failover",
		Long: `witness-agent runs on every database host. It renews write leases with the witness, sets up replication,
promotes or stops the database, and cuts clients off (fences) when a write lease expires. On a node of a
corosync cluster, it relays the witness's vote to corosync-qdevice.

Messages cite the manual as docs/...: it is in /usr/share/witnessd/docs, and in every release archive.

Exit codes: 0 success, 1 failure or an unknown command or flag, 2 wrong configuration or other wrong usage,
70 the agent's own disk failed and its databases were fenced.`,
		Version:       version.Line("witness-agent"),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	cmd.SetVersionTemplate("{{.Version}}\n")
	cmd.AddCommand(runCommand(), enrollCommand(), doctorCommand(), fenceCommand(), freeCommand(), configCommand(),
		breakGlassCommand(), cleanupUpgradeCommand(), conformanceCommand(), versionCommand())
	cmd.AddCommand(serviceCommands()...)
	cmd.AddCommand(container.Commands(defaultConfig)...)
	cmd.AddCommand(setup.Command(defaultConfig, startAgent), cluster.Command(defaultConfig), statusCommand(defaultConfig))
	cmdline.GroupCommands(cmd,
		cmdline.Group{Title: "Check this host", Commands: "status doctor config"},
		cmdline.Group{Title: "Install and run", Commands: "setup enroll run container service cluster conformance"},
		cmdline.Group{Title: "Repair and clean up", Commands: "break-glass fence free cleanup-upgrade"})
	cmd.SetUsageFunc(cmdline.PrintUsage)
	// Give cobra's own commands summaries in the same style.
	cmd.InitDefaultHelpCmd()
	cmd.InitDefaultCompletionCmd()
	for _, sub := range cmd.Commands() {
		switch sub.Name() {
		case "help":
			sub.Short = "show help for a command"
		case "completion":
			sub.Short = "generate a shell completion script"
		}
	}
	return cmd
}
