package nodecmd

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/witnessd"
)

const recoverHelp = `Rebuild a working witness from this node's data when no leader can be elected.

Stop the node first, and run this command as the node's user. It deletes no data, and can be repeated if it is
interrupted. It has three modes:

Without a flag, it only changes addresses. Update "nodes", "listen" and "advertise" in every node's configuration, run
this command on EVERY node, and start them. The witness keeps its identity and loses nothing.

--alone is for a majority of the nodes that is permanently lost. Run it on ONE surviving node and start that. It becomes
the only node of a new witness; add others with "witnessctl node add". This is refused while another node listens. The
node may have missed the latest changes, so, as after a restore, the witness makes no decision for a pair until both
agents have reported and one lease period has passed.

--backup FILE only writes a backup for "witnessd restore".

See docs/on-call/lost-quorum.md, and for changed addresses docs/guides/recovery.md.`

func recoverCommand() *cobra.Command {
	var path string
	var insecure bool
	var options witnessd.RecoverOptions
	cmd := &cobra.Command{
		Use:   "recover [--alone | --backup file]",
		Short: "recover a stopped node after quorum loss or an address change",
		Long:  recoverHelp,
		Args:  usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case cmd.Flags().Changed("backup") && (options.Backup == "" || options.Alone):
				return cmdline.UsageErrorf("--backup needs a file name and cannot be combined with --alone")
			case options.Generation != 0 && !options.Alone:
				return cmdline.UsageErrorf("--generation needs --alone")
			}
			c, err := loadOfflineConfig(path, insecure)
			if err != nil {
				return err
			}
			proc.IgnoreHangup()
			options.Log = offlineLogger(cmd, c.Log)
			r, err := witnessd.Recover(cmd.Context(), c, options)
			if err != nil {
				return fmt.Errorf("recover: %w", err)
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), describeRecovery(c, options, r))
			return err
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().BoolVar(&options.Alone, "alone", false, "make this node the only one of a new witness")
	cmd.Flags().StringVar(&options.Backup, "backup", "", "write a backup to this new `file` and change nothing")
	cmd.Flags().Uint64Var(&options.Generation, "generation", 0, "with --alone, the generation `number` as in "+
		"witnessd restore")
	cmd.Flags().BoolVar(&insecure, "insecure", false, "recover a node that runs with --insecure (for tests only)")
	return cmd
}

const afterAddresses = `next:
  1. Run witnessd recover on every other node, with the same addresses under "nodes".
  2. Start the nodes; witnessctl status shows their leader.
  3. Put the new addresses into witness.endpoints of each agent, and restart it.
If the other nodes are permanently lost, run witnessd recover --alone instead.
`

const afterAlone = `next:
  1. Do NOT run witnessd recover on another node. On any that comes back: systemctl disable --now witnessd, and move its
     data directory away.
  2. Start %s. It becomes the leader; check with witnessctl status.
  3. On each new node: no "nodes" in its configuration, an empty data directory,
     systemctl enable --now witnessd, then witnessctl node add. Drop lost nodes with witnessctl node remove.
  4. witnessctl pair list and pair explain show what each pair waits for.
`

func describeRecovery(c witnessd.Config, o witnessd.RecoverOptions, r witnessd.Recovered) string {
	var b strings.Builder
	data := fmt.Sprintf("pairs: %d; last log entry: term %d, index %d", r.Pairs, r.Term, r.Index)
	if r.Clusters > 0 {
		data = fmt.Sprintf("clusters: %d; %s", r.Clusters, data)
	}
	switch r.Action {
	case witnessd.RecoveryNotNeeded:
		return fmt.Sprintf("nothing to do: %s is the only node of its witness already; start it\n", c.Node)
	case witnessd.RecoveryBackup:
		return fmt.Sprintf("wrote a backup of %s to %s (%s)\n", c.Node, o.Backup, data)
	case witnessd.RecoveryAddresses:
		fmt.Fprintf(&b, "%s now knows the nodes of its witness at these Raft addresses:\n", c.Node)
		for _, m := range r.Members {
			fmt.Fprintf(&b, "  %s  %s\n", m.ID, m.Address)
		}
		return b.String() + afterAddresses
	case witnessd.RecoveryAlone:
		fmt.Fprintf(&b, "%s is now the only node of a new witness, generation %d (%s)\n", c.Node, r.Generation, data)
	case witnessd.RecoveryResumed:
		fmt.Fprintf(&b, "finished the interrupted recovery or restore: %s is now the only node of a new witness\n", c.Node)
	}
	if r.Kept != "" {
		fmt.Fprintf(&b, "its former data is kept in %s\n", r.Kept)
	}
	return b.String() + fmt.Sprintf(afterAlone, c.Node) + describeClusters(r.Clusters)
}

// loadOfflineConfig loads the configuration for a command that works on a stopped node's data.
func loadOfflineConfig(path string, insecure bool) (witnessd.Config, error) {
	c, err := loadConfig(path)
	if err != nil {
		return c, err
	}
	c.Insecure = insecure
	restrictIfEmpty(c.DataDir)
	if err := c.CheckPermissions(); err != nil {
		return c, cmdline.WrapUsage(err)
	}
	return c, nil
}

// offlineLogger keeps Raft's routine lines out of the output of a command that a person reads. Level debug shows them.
func offlineLogger(cmd *cobra.Command, c witnessd.Log) *slog.Logger {
	if c.Level == "" || c.Level == "info" {
		c.Level = "warn"
	}
	return witnessd.NewLogger(cmd.ErrOrStderr(), c)
}
