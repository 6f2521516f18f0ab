package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Options are the flags of a join.
type Options struct{ DryRun, Wide bool }

const dryRunUsage = "only check the cluster and print the changes to corosync.conf"

// AddFlags registers the options.
func (o *Options) AddFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.DryRun, "dry-run", false, dryRunUsage)
	flags.BoolVar(&o.Wide, "wide", false, "set the quorum device's timeout to 5 s, for a witness with raft.profile wide")
}

// Command returns the cluster command. defaultConfig is the default of --config.
func Command(defaultConfig string) *cobra.Command {
	cmd := &cobra.Command{
		Use: "cluster", Short: "make the witness this corosync node's quorum device, or undo that", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }, // or a mistyped verb would succeed
	}
	path := cmd.PersistentFlags().String("config", defaultConfig, "configuration `file`")
	cmd.AddCommand(joinCommand(path), leaveCommand(path))
	return cmd
}

func joinCommand(path *string) *cobra.Command {
	var options Options
	cmd := &cobra.Command{
		Use: "join", Short: "make the witness this node's quorum device", Args: cobra.NoArgs,
		Long: `Make the witness the quorum device of a two-node corosync cluster, without a loss of quorum. Run this on
both nodes, in any order, after "witnessctl cluster add". A host without a certificate uses "enroll" instead.

The command checks the cluster, adds the cluster section to the agent's configuration and starts the agent.
When both nodes have got that far, each backs up and edits corosync.conf, reloads corosync and starts
corosync-qdevice. On the first node, the command returns early and the agent does that. On the second, it
succeeds once both nodes have the vote. It is safe to repeat.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			plan, err := planConfig(*path, "")
			if err != nil {
				return cmdline.WrapUsage(err)
			}
			n := newNode(plan.config, printTo(cmd.OutOrStdout()))
			if err := n.checkCertificate(); err != nil {
				return err
			}
			return n.join(proc.CancelOnHangup(cmd.Context()), options,
				func(context.Context) error { return n.saveConfig(plan) })
		},
	}
	options.AddFlags(cmd.Flags())
	return cmd
}

func leaveCommand(path *string) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use: "leave", Short: "restore this node's former quorum device or two_node", Args: cobra.NoArgs,
		Long: `Restore the keys of corosync.conf that the join has changed, without a loss of quorum, or cancel a join
that waits for the other node. Other edits stay. Run this on both nodes, one right after the other. Both must
be in the ring; the witness may be down. The agent keeps running. It is safe to repeat.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			plan, err := planConfig(*path, "")
			if err != nil {
				return cmdline.WrapUsage(err)
			}
			return newNode(plan.config, printTo(cmd.OutOrStdout())).leave(proc.CancelOnHangup(cmd.Context()), dryRun)
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, dryRunUsage)
	return cmd
}

func printTo(w io.Writer) func(string) {
	return func(line string) { _, _ = fmt.Fprintln(w, line) }
}
