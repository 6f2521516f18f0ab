// Package command exposes the commands of witnessctl to programs that check or generate documentation.
package command

import (
	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/internal/cli"
)

// New returns the tree of commands.
func New() *cobra.Command { return cli.Command() }

// Settings is the content of the settings file.
type Settings = cli.Settings
