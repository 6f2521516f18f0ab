package agentcmd

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/cmd/witness-agent/cluster"
	"github.com/witnessd/witnessd/cmd/witness-agent/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

type enrollFlags struct {
	path, tokenFile string
	witness         []string
	join            cluster.Options
}

func enrollCommand() *cobra.Command {
	var flags enrollFlags
	cmd := &cobra.Command{
		Use:   "enroll",
		Short: "get this host's certificate from the witness, with a one-time token",
		Long: `Get this host's certificate from the witness, using a token from "witnessctl token create". The token is
read from standard input or a file, because other users can see a command line. It identifies the witness's
CA, so it is never sent to another server. The certificate, key and CA certificate are written to the paths
in the configuration's tls section. The agent renews the certificate after two thirds of its lifetime.

With a token from "witnessctl token create --cluster", the host needs no configuration. The command writes
one, and makes the witness this corosync node's quorum device as "cluster join" does. It is safe to repeat.`,
		Example: `  witness-agent enroll < token
  witnessctl token create --host pve1 --cluster sales | ssh root@pve1 witness-agent enroll`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return flags.enrollHost(cmd) },
	}
	cmd.Flags().StringVar(&flags.path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().StringVar(&flags.tokenFile, "token-file", "", "`file` with the token (default: standard input)")
	cmd.Flags().StringSliceVar(&flags.witness, "witness", nil,
		"comma-separated witness `nodes` for a cluster node's new configuration (default: from the token)")
	flags.join.AddFlags(cmd.Flags())
	return cmd
}

func (f enrollFlags) enrollHost(cmd *cobra.Command) error {
	token, err := setup.ReadToken(cmd.InOrStdin(), f.tokenFile)
	if corosync.IsToken(token) {
		return f.enrollClusterNode(cmd, token)
	}
	c, invalid := config.Load(f.path)
	switch {
	case errors.Is(invalid, fs.ErrNotExist):
		return cmdline.WrapUsage(errors.Join(err, fmt.Errorf("%w; only a token from \"witnessctl token create --cluster\" "+
			"works without one", invalid)))
	case invalid != nil:
		return cmdline.WrapUsage(invalid)
	case err != nil:
		return err
	case f.join != cluster.Options{} || len(f.witness) > 0:
		return cmdline.UsageErrorf("--dry-run, --wide and --witness need a token that was created with --cluster")
	}
	who, err := certificate.Enroll(proc.CancelOnHangup(cmd.Context()), c, token)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "enrolled as %s; start the agent\n", who.URI())
	return err
}

func (f enrollFlags) enrollClusterNode(cmd *cobra.Command, text string) error {
	token, err := corosync.ParseToken(text)
	if err != nil {
		return err
	}
	if len(f.witness) > 0 {
		token.Endpoints = f.witness
	}
	return cluster.Enroll(proc.CancelOnHangup(cmd.Context()), cmd.OutOrStdout(), f.path, token, f.join)
}
