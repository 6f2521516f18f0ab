package agentcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/agentcmd/cmdio"
	"github.com/witnessd/witnessd/internal/hangup"
)

func enrollCommand() *cobra.Command {
	var tokenFile string
	cmd := withConfig(&cobra.Command{
		Use:   "enroll",
		Short: "get this host's certificate from the witness, with a one-time token",
		Long: `Get this host's certificate from the witness, using a token from "witnessctl token create". The token is
read from standard input or a file, because other users can see a command line. It identifies the witness's
CA, so it is never sent to another server. The certificate, key and CA certificate are written to the paths
in the configuration's tls section. The agent renews the certificate after two thirds of its lifetime.`,
		Example: `  witness-agent enroll < token`,
	}, func(cmd *cobra.Command, c config.Config) error {
		token, err := cmdio.ReadToken(cmd.InOrStdin(), tokenFile)
		if err != nil {
			return err
		}
		who, err := certificate.Enroll(hangup.CancelOnHangup(cmd.Context()), c, token)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "enrolled as %s; start the agent\n", who.URI())
		return err
	})
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`file` with the token (default: standard input)")
	return cmd
}
