package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
)

func (c *certCommands) trustCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "trust [FILE...]", Short: "set the trusted CAs, to rotate the CA",
		Long: `Set the CAs that nodes, hosts and users trust: the one in --dir, and those in the given files. The
command writes a new ca.crt to the CA directory and to the directory of each node, host and user.

To rotate the CA without losing a connection:

  1. witnessctl certs init --witness NAME --dir new-ca --trust witness-ca/ca.crt
     Copy new-ca/ca.crt, which contains both CAs, over the ca.crt of every node, host and user.
  2. Reissue every certificate: witnessctl certs --dir new-ca node n1, and so on. Copy the files.
     Nodes that sign for hosts (authority: in their configuration) get new-ca's ca.crt and ca.key too.
  3. When no certificate of the old CA is in use: witnessctl certs --dir new-ca trust
     Distribute new-ca/ca.crt again. It now contains only the new CA.

A node, host or user that misses a step is disconnected by the next one.`,
		Args: cobra.ArbitraryArgs, // names of files
	}
	cmd.RunE = c.runE(func(_ context.Context, args []string) error {
		m, rotating, err := c.dir.Trust(args)
		if err != nil {
			return err
		}
		if rotating {
			return c.printWritten(m, c.rotationHint())
		}
		return c.printWritten(m,
			"copy "+c.dir.Path(certs.CAFile)+" over the "+certs.CAFile+" of every node, host and user, once "+
				"all of them have certificates\nfrom this CA: other connections are closed within seconds")
	})
	return cmd
}

// rotationHint returns the next step while two CAs are trusted.
func (c *certCommands) rotationHint() string {
	return "next: copy " + c.dir.Path(certs.CAFile) + " over the " + certs.CAFile + " of every node, host and user. " +
		"Only then distribute certificates\nfrom this CA. See witnessctl certs trust --help for all steps"
}
