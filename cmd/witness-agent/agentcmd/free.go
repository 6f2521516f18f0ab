package agentcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/agent/state"
)

func freeCommand() *cobra.Command {
	var path, configFile string
	cmd := &cobra.Command{
		Use:   "free DATA-DIRECTORY",
		Short: "turn a restored copy or a former mirror (PostgreSQL) into an ordinary database",
		Long: `Turn a restored base backup of a pair's PostgreSQL database into a standalone database that starts as a
primary. A base backup contains the agent's split-brain protection, so without this command it starts as a
standby, and after a promotion its commits wait forever.

The command edits files in the data directory and its configuration, prints each change, and reloads a
running server. It needs no witness or agent, runs as root or as the database's user, and refuses a
directory that this host's agent manages. It is safe to repeat.

It also frees a former mirror on this host, which the agent keeps stopped after it has left its pair.`,
		Example: `  witness-agent free /var/lib/postgresql/restored
  witness-agent free /var/lib/postgresql/15/test --config-file /etc/postgresql/15/test/postgresql.conf`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return freeCopy(cmd.Context(), path, args[0], configFile, func(did string) {
				_, _ = fmt.Fprintln(cmd.OutOrStdout(), did)
			})
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file` of this host's agent, if it has one")
	cmd.Flags().StringVar(&configFile, "config-file", "",
		"`path` of the database's postgresql.conf (default: in the data directory)")
	return cmd
}

// freeCopy makes the copy in dir a standalone database, unless the agent configured at path manages it. A missing or
// unreadable configuration is not an error.
func freeCopy(ctx context.Context, path, dir, configFile string, report func(string)) error {
	c, err := config.Load(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	for _, i := range c.Instances {
		if spec := i.Spec(); spec.FreeFormerMirror != nil && sameDir(spec.CurrentDataDir(), dir) {
			store := state.In(c.StateDir, c.RunDir)
			if _, paired, err := store.Epoch(i.Name).Load(); err == nil && !paired && store.Retired(i.Name).Exists() {
				return spec.FreeFormerMirror(ctx, report)
			}
			return fmt.Errorf("%s belongs to instance %s, which this host's agent manages (%s); to dissolve a pair, use "+
				"witnessctl pair remove", dir, i.Name, path)
		}
	}
	return postgres.FreeCopy(filepath.Clean(dir), configFile, report)
}

func sameDir(a, b string) bool {
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	return err == nil && os.SameFile(one, other)
}
