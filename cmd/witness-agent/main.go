// Command witness-agent runs on every database host: it keeps the right to serve, and acts on it.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent"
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

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err := rootCommand().ExecuteContext(ctx)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "witness-agent:", err)
	stop()
	os.Exit(exitCode(err))
}

func exitCode(err error) int {
	var bad *configError
	switch {
	case errors.Is(err, agent.ErrUnsafe):
		return exitUnsafe
	case errors.As(err, &bad):
		return exitConfig
	case errors.Is(err, errIncomplete):
		return exitIncomplete
	default:
		return exitFailed
	}
}

func rootCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "witness-agent",
		Short: "manage this host's databases for automatic failover",
		Long: `witness-agent runs on every database host. It renews write leases with the witness, sets up replication,
promotes or stops the database, and cuts clients off (fences) when a write lease expires.

Exit codes: 0 success, 1 failure, 2 wrong usage or configuration,
70 the agent's own disk failed and its databases were fenced.`,
		Version:       version.Line("witness-agent"),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	cmd.SetVersionTemplate("{{.Version}}\n")
	cmd.AddCommand(runCommand(), enrollCommand(), doctorCommand(), fenceCommand(), freeCommand(), configCommand(),
		breakGlassCommand(), conformanceCommand(), versionCommand())
	cmd.AddCommand(serviceCommands()...)
	cmd.AddCommand(setupCommands()...)
	return cmd
}
