// Package command exposes the commands of witness-agent to programs that check or generate documentation.
package command

import (
	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witness-agent/internal/agentcmd"
)

// New returns the tree of commands.
func New() *cobra.Command { return agentcmd.Command() }
