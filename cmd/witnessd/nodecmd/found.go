package nodecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/witnessd"
)

const foundHelp = `Make this node the only node of a new witness without pairs. Add others with "witnessctl node add".

Stop the node first, and run this command once, as the node's user. It refuses a node that has data. Do not put it into
a startup script: a node that has lost its disk would then found a second witness.

Three or five nodes that list each other under "nodes" do not need this command. See docs/guides/nodes.md.`

func foundCommand() *cobra.Command {
	var path string
	var insecure bool
	cmd := &cobra.Command{
		Use:   "found",
		Short: "create a new witness of only this node",
		Long:  foundHelp,
		Args:  usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := loadOfflineConfig(path, insecure)
			if err != nil {
				return err
			}
			if err := witnessd.Found(c, offlineLogger(cmd, c.Log)); err != nil {
				return fmt.Errorf("no witness was created: %w", err)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is now the only node of a new witness; start it\n", c.Node)
			return err
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().BoolVar(&insecure, "insecure", false, "for a node that will run with --insecure (for tests only)")
	return cmd
}
