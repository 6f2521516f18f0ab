package nodecmd

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/witnessd"
)

// afterRestore lists the next steps. Their order matters: an old node that restarts in between still has the old
// history.
const afterRestore = `restored %d %s into %s, generation %d
next:
  1. On every other node: systemctl disable --now witnessd, and move its data directory away. With its old data it
     would resume the old witness.
  2. Start %s. It becomes the leader; check with witnessctl status.
  3. On every other node: delete "nodes" from its configuration, systemctl enable --now witnessd, then
     witnessctl node add.
  4. witnessctl pair list and pair explain show what each pair waits for.
`

func restoreCommand() *cobra.Command {
	var path, snapshot, identity string
	var generation uint64
	var insecure bool
	cmd := &cobra.Command{
		Use:   "restore --snapshot file [--identity keyfile]",
		Short: "create the first node of a new witness from a backup",
		Long: `Create the first node of a new witness from a periodic backup or from "witnessctl snapshot". If a node
still has its data, "witnessd recover" is simpler and loses less. First stop and disable all remaining nodes, and move
their data directories away: a node that starts with its old data, for example after a reboot, resumes the old witness.

An encrypted backup (--encrypt-to) needs --identity with the secret key file from age-keygen, mode 0600. The backup is
decrypted while it is read, and no plaintext copy is written. Remove the key from this machine after the restore.

The data directory must be empty except for lost+found and backups. Start this node afterwards; it becomes the leader.
Then start the other nodes with empty data directories and no "nodes", and add each with "witnessctl node add".

Each restore starts a generation, which is the first part of every later revision. Agents remember revisions, so it must
be higher than that of every earlier restore. The default is the number of minutes since the start of 2025. If
"witnessctl pair explain" shows AGENT_AHEAD_OF_RECORD afterwards, a clock was wrong or two restores ran within a minute:
restore again with a --generation above the first part of the agent's revision.

The backup may predate some failovers. The witness therefore makes no decision for a pair until its longest lease has
expired and both agents have reported their state; see "witnessctl pair explain".

See docs/on-call/restore-witness.md.`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if snapshot == "" {
				return cmdline.UsageErrorf("specify the backup with --snapshot FILE")
			}
			c, err := loadOfflineConfig(path, insecure)
			if err != nil {
				return err
			}
			proc.IgnoreHangup()
			file, err := os.Open(snapshot)
			if err != nil {
				return fmt.Errorf("open the backup: %w", err)
			}
			defer file.Close()
			backup, err := witnessd.OpenBackup(file, identity)
			if err != nil {
				return fmt.Errorf("%s: %w", snapshot, err)
			}
			r, err := witnessd.Restore(c, backup, generation, offlineLogger(cmd, c.Log))
			if err != nil {
				return err
			}
			noun := "pairs"
			if r.Pairs == 1 {
				noun = "pair"
			}
			text := fmt.Sprintf(afterRestore, r.Pairs, noun, c.DataDir, r.Generation, c.Node)
			_, err = fmt.Fprint(cmd.OutOrStdout(), text+describeClusters(r.Clusters))
			return err
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().StringVar(&snapshot, "snapshot", "", "backup `file` to restore")
	cmd.Flags().StringVar(&identity, "identity", "", "age `keyfile` with the secret key of an encrypted backup")
	cmd.Flags().Uint64Var(&generation, "generation", 0, "generation `number` to use instead of the one derived from "+
		"the clock")
	cmd.Flags().BoolVar(&insecure, "insecure", false,
		"restore for a node that will run with --insecure (for tests only)")
	return cmd
}

// describeClusters returns the note on restored corosync clusters, or "" if there are none.
func describeClusters(count int) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("corosync clusters: %d. Each waits for both of its nodes; see witnessctl cluster list.\n", count)
}
