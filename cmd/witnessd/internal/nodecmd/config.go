package nodecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/deploy"
)

func configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "config", Short: "check the configuration or print example files", Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var path string
	check := &cobra.Command{
		Use:   "check",
		Short: "validate the configuration file and print it with defaults filled in",
		Args:  usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := loadConfig(path)
			if err != nil {
				return err
			}
			text, err := c.Print()
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), text)
			cmd.PrintErrf("%s is valid; this is the effective configuration, including defaults\n", path)
			return err
		},
	}
	check.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.AddCommand(check,
		printCommand("example", "print an annotated configuration with every key and its default", deploy.NodeConfig),
		printCommand("unit", "print the systemd unit for a node", deploy.NodeUnit))
	return cmd
}

// printCommand returns a command that prints a fixed text.
func printCommand(use, short, text string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		},
	}
}
