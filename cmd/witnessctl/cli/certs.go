package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// defaultCADir is relative to the working directory.
const defaultCADir = "witness-ca"

func (r *runner) certsCommand() *cobra.Command {
	c := &certCommands{runner: r}
	cmd := groupCommand("certs", "issue and revoke certificates offline",
		`Issue certificates for nodes, hosts and users with a built-in certificate authority (CA). These commands
work offline and write only to the CA directory. Keep that directory on a separate machine: anyone with ca.key
can impersonate any node, host or user. To use your own CA instead, see docs/guides/certificates.md.

Each node, host and user gets a directory with tls.crt, tls.key and ca.crt. Copy these files to
/etc/witnessd/tls on a node or host, or to ~/.config/witnessctl for a user.`,
		c.initCommand(), c.issueCommand(identity.Node), c.issueCommand(identity.Host), c.issueCommand(identity.User),
		c.trustCommand(), c.revokeCommand(), c.showCommand())
	cmd.PersistentFlags().StringVar((*string)(&c.dir), "dir", defaultCADir, "CA `directory`")
	return cmd
}

// certCommands holds the state that the certs subcommands share.
type certCommands struct {
	*runner
	dir certs.Dir
}

func (c *certCommands) initCommand() *cobra.Command {
	var witness string
	var days int
	var trust []string
	cmd := &cobra.Command{
		Use: "init", Short: "create the CA of a witness", Args: exactArgs(),
		Long: `Create the CA of a witness in a new directory. If another CA is already in use, pass its certificate with
--trust. Otherwise peers with old and new certificates reject each other, and every primary stops. See
"witnessctl certs trust --help" for how to rotate the CA.`,
		Example: `  witnessctl certs init --witness house
  witnessctl certs init --witness house --dir new-ca --trust witness-ca/ca.crt`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&witness, "witness", "", "`name` of the witness, included in every certificate")
	cmd.Flags().IntVar(&days, "days", certs.CADays, "validity of the CA, in `days`")
	cmd.Flags().StringArrayVar(&trust, "trust", nil, "certificate `file` of another CA that is in use (repeatable)")
	cmd.RunE = c.runE(func(context.Context, []string) error {
		if witness == "" {
			return cmdline.UsageErrorf("name the witness with --witness NAME")
		}
		a, files, err := c.dir.CreateCA(witness, days, trust)
		if err != nil {
			return err
		}
		m := output.CertsResult{Expires: clock.Now().Add(time.Duration(days) * certs.Day)}
		for _, f := range files {
			m.Files = append(m.Files, f.Path)
		}
		next := "next: witnessctl certs node n1, ... certs host db1, ... certs user NAME --role admin\nif another CA is " +
			"already in use, start over and pass its certificate with --trust: see --help"
		if len(a.Others()) > 0 {
			next = c.rotationHint()
		}
		return c.printWritten(m, "created the CA of witness "+witness+". Keep "+certs.CAKeyFile+
			" secret.\n"+next)
	})
	return cmd
}
