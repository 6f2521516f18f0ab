package main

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
	"github.com/witnessd/witnessd/agent/memory"
)

func freeCommand() *cobra.Command {
	var path, configFile string
	cmd := &cobra.Command{
		Use:   "free DATA-DIRECTORY",
		Short: "Turn a restored copy or a former mirror (PostgreSQL) into an ordinary database",
		Long: `Turn a copy of a pair's PostgreSQL database, restored from a base backup, into an ordinary database that starts
as a primary and acknowledges commits. Until then it starts as a copy, and if it is promoted its commits wait for ever,
because a base backup contains what keeps a pair from having two primaries.

It changes files in that directory and in its configuration, prints each change, and makes a running server reload. It
needs neither a witness nor an agent, runs as root or as the database's user, and refuses a directory that this host's
agent manages. You may repeat it.

It does the same for a former mirror on this host, which the agent keeps stopped once it has left its pair.`,
		Example: `  witness-agent free /var/lib/postgresql/restored
  witness-agent free /var/lib/postgresql/15/test --config-file /etc/postgresql/15/test/postgresql.conf`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return freeCopy(cmd.Context(), path, args[0], configFile, func(did string) {
				_, _ = fmt.Fprintln(cmd.OutOrStdout(), did)
			})
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration file of this host's agent, if it has one")
	cmd.Flags().StringVar(&configFile, "config-file", "",
		"the database's postgresql.conf (default: the one in the data directory)")
	return cmd
}

// freeCopy refuses a database that the agent of the configuration at path manages; a host may have no agent, or no
// right to read that.
func freeCopy(ctx context.Context, path, dir, configFile string, say func(string)) error {
	c, err := config.Load(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	for _, i := range c.Instances {
		if i.Engine == config.EnginePostgres && sameDir(i.Postgres.DataDir, dir) {
			state := memory.In(c.StateDir, c.RunDir)
			if _, paired, err := state.Epoch(i.Name).Load(); err == nil && !paired && state.Retired(i.Name).Exists() {
				return postgres.FreeFormerMirror(ctx, i.Postgres, say)
			}
			return fmt.Errorf("%s is the database of instance %s, which this host's agent manages (%s); to take a pair apart "+
				"use witnessctl pair remove", dir, i.Name, path)
		}
	}
	return postgres.FreeCopy(filepath.Clean(dir), configFile, say)
}

func sameDir(a, b string) bool {
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	return err == nil && os.SameFile(one, other)
}
