// Package command exposes the commands of witness-agent to the playground and to checks of the documentation.
package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witness-agent/internal/agentcmd"
)

// New returns the tree of commands.
func New() *cobra.Command { return agentcmd.Command() }

// Run executes a command line and returns the exit code.
func Run(ctx context.Context, args []string) int { return agentcmd.Run(ctx, args) }
