package agentcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/cmdline"
)

// withConfig adds --config to cmd and passes the loaded configuration to run.
func withConfig(cmd *cobra.Command, run func(*cobra.Command, config.Config) error) *cobra.Command {
	path := cmd.Flags().String("config", defaultConfig, "configuration `file`")
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Load(*path)
		if errors.Is(err, fs.ErrNotExist) && agentfile.IsInContainer() {
			err = fmt.Errorf("%w; a database container writes it at its start, so run this in the running container, or "+
				"read the log of one that has stopped: docker compose logs SERVICE", err)
		}
		if err != nil {
			return cmdline.WrapUsage(err)
		}
		return run(cmd, c)
	}
	return cmd
}

func configCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "check the configuration, or print an example"}
	cmd.AddCommand(withConfig(&cobra.Command{
		Use:   "check",
		Short: "validate the configuration and print its effective values",
	}, func(cmd *cobra.Command, c config.Config) error {
		text, err := c.Print()
		if err != nil {
			return err
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), text)
		cmd.PrintErrf("%s is valid\n", c.File)
		return err
	}))
	cmd.AddCommand(
		exampleCommand(),
		&cobra.Command{
			Use: "unit", Short: "print the systemd unit that runs the agent", Args: cobra.NoArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				_, err := fmt.Fprint(cmd.OutOrStdout(), deploy.AgentUnit)
				return err
			},
		},
	)
	return cmd
}

func exampleCommand() *cobra.Command {
	var engine string
	examples := config.Examples()
	names := strings.Join(slices.Sorted(maps.Keys(examples)), ", ")
	cmd := &cobra.Command{
		Use: "example", Short: "print an annotated configuration, with every key and its default", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, ok := examples[engine]
			if !ok {
				return cmdline.UsageErrorf("--engine (%q) must be one of %s", engine, names)
			}
			_, err := fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		},
	}
	cmd.Flags().StringVar(&engine, "engine", config.EnginePostgres, "`name` of the database engine: "+names)
	return cmd
}
