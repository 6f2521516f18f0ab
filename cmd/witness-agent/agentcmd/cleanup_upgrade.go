package agentcmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/cmdline"
)

func cleanupUpgradeCommand() *cobra.Command {
	var path string
	var dryRun, discardUnarchived bool
	cmd := &cobra.Command{
		Use:   "cleanup-upgrade [INSTANCE]",
		Short: "delete the old version's data after a major upgrade (PostgreSQL)",
		Long: `Delete DATA_DIR.before-upgrade, which "witnessctl pair upgrade" has kept, with its WAL and tablespaces.
The new version's files stay, also where they are inside the old directories. Afterwards this host cannot
return to the old version. Name the INSTANCE if the host has several.

Nothing is deleted unless the upgraded database runs on this host, as the primary or as a streaming standby.
The old copy is also kept if it is running, may have commits of its own, has unarchived WAL, or shares files
with another data directory. The command is safe to repeat.`,
		Example: `  witness-agent cleanup-upgrade --dry-run
  witness-agent cleanup-upgrade`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := config.Load(path)
			if err != nil {
				return cmdline.WrapUsage(err)
			}
			found := slices.DeleteFunc(c.Instances, func(i config.Instance) bool {
				return i.Spec().CleanUpUpgrade == nil || (len(args) > 0 && i.Name != args[0])
			})
			if len(found) != 1 {
				return cmdline.UsageErrorf("name one PostgreSQL instance of %s", path)
			}
			dir, err := found[0].Spec().CleanUpUpgrade(cmd.Context(), dryRun, discardUnarchived)
			text := "deleted " + dir + " with its WAL and tablespaces"
			switch {
			case err != nil:
				return err
			case dir == "":
				text = "instance " + found[0].Name + " has no data from before an upgrade"
			case dryRun:
				text = "would have " + text
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
			return err
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only check, and delete nothing")
	cmd.Flags().BoolVar(&discardUnarchived, "discard-unarchived", false,
		"also delete WAL that the old version has not archived")
	return cmd
}
