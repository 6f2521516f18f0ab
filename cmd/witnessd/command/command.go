// Package command exposes the commands of witnessd to programs that check or generate documentation.
package command

import (
	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessd/internal/nodecmd"
)

// New returns the tree of commands.
func New() *cobra.Command { return nodecmd.Command() }
