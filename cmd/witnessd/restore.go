package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/hangup"
	"github.com/witnessd/witnessd/witnessd"
)

// restored names what must be done next, in that order: an old node that starts again in between has the old history.
const restored = `restored %d pairs into %s, generation %d
next:
  1. On every other node: systemctl disable --now witnessd, and move its data directory away. On its old directory it
     would go on with the old witness.
  2. Start %s. It leads alone; witnessctl status shows it.
  3. On every other node: "join: true" and no "nodes" in its configuration, systemctl enable --now witnessd, then
     witnessctl node add.
  4. witnessctl pair list and pair explain show what each pair waits for.
`

func restoreCommand() *cobra.Command {
	var path, snapshot, identity string
	var generation uint64
	var insecure bool
	cmd := &cobra.Command{
		Use:   "restore --snapshot FILE [--identity KEYFILE]",
		Short: "Make the first node of a new witness from a backup",
		Long: `Make the first node of a new witness from a periodic backup or one of "witnessctl snapshot". If a node
still has its data, "witnessd recover" is simpler and loses less. First stop and disable the nodes that are left, and
move their data directories away: on its old directory a node goes on with the old witness, also after a reboot.

A backup that was encrypted (--encrypt-to) needs the file with the secret key, as age-keygen has made it, mode 0600:
--identity KEYFILE. The backup is decrypted while it is read and never lies plain on disk. Bring the key for the
restore only, and take it away again.

The data directory must be empty but for lost+found and backups. Start this node afterwards; it leads alone. Then start
the other nodes with empty data directories, "join: true" and no "nodes", and add each with "witnessctl node add".

Each restore begins a generation, the first part of every revision from then on. It must be above that of every
former restore, for agents remember revisions, and it comes from the clock: the minutes since 2025 began. If "pair
explain" says AGENT_AHEAD_OF_RECORD after a restore, a clock was wrong, or two restores lay within one minute: restore
again, with a --generation above the first part of the revision that the agent remembers.

A restored witness may have forgotten failovers. It therefore decides nothing for a pair until one longest
lease has passed and both agents have reported what they remember; see "witnessctl pair explain".`,
		Args: usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if snapshot == "" {
				return &configError{errors.New("name the backup with --snapshot FILE")}
			}
			c, err := load(path)
			if err != nil {
				return err
			}
			c.Insecure = insecure
			if err := c.CheckAtRest(); err != nil {
				return &configError{err}
			}
			hangup.Outlive()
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
			_, err = fmt.Fprintf(cmd.OutOrStdout(), restored, r.Pairs, c.DataDir, r.Generation, c.Node)
			return err
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration file")
	cmd.Flags().StringVar(&snapshot, "snapshot", "", "backup to restore")
	cmd.Flags().StringVar(&identity, "identity", "", "file with the secret key of an encrypted backup")
	cmd.Flags().Uint64Var(&generation, "generation", 0, "generation to begin, if the clock's will not do")
	cmd.Flags().BoolVar(&insecure, "insecure", false,
		"for a node that will run with --insecure, which no other directory is opened with (for tests only)")
	return cmd
}
