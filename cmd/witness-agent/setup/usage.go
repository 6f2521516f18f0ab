package setup

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/internal/cmdline"
)

// printUsage replaces cobra's usage text with one that groups the flags by engine.
func (s *setup) printUsage(cmd *cobra.Command) error {
	var common, database, sqlServer pflag.FlagSet
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		switch {
		case slices.Contains(s.sql.names, flag.Name):
			sqlServer.AddFlag(flag)
		case slices.Contains([]string{"data-dir", "replica", "set-aside"}, flag.Name):
			database.AddFlag(flag)
		default:
			common.AddFlag(flag)
		}
	})
	_, err := fmt.Fprintf(cmd.OutOrStderr(),
		"Usage:\n  %s\n\nExamples:\n%s\n\nFlags:\n%s\nPostgreSQL and MariaDB Flags:\n%s\nSQL Server Flags:\n%s",
		cmd.UseLine(), cmd.Example,
		cmdline.ListFlags(&common, 0), cmdline.ListFlags(&database, 0), cmdline.ListFlags(&sqlServer, 0))
	return err
}
