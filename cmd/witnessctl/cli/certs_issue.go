package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/internal/identity"
)

// issueCommand returns the command certs node, certs host or certs user.
func (c *certCommands) issueCommand(kind identity.Kind) *cobra.Command {
	who := identity.Identity{Kind: kind}
	var role, request string
	var labels, addresses []string
	var days int
	var renew bool
	cmd := &cobra.Command{
		Use: string(kind) + " NAME", Args: exactArgs("the " + string(kind) + "'s NAME"),
		Short:             "issue a certificate for a " + string(kind),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	defaultDays := certs.MachineDays
	if kind == identity.User {
		defaultDays = certs.UserDays
		cmd.Flags().StringVar(&role, "role", "", "the user's `role`: viewer, operator or admin (required)")
		cmd.Flags().StringArrayVar(&labels, "label", nil, "limit the user to pairs with this label (`KEY=VALUE`, "+
			"repeatable)")
	}
	if kind == identity.Node {
		cmd.Long = nodeCertHelp
		cmd.Example = "  witnessctl certs node n1 --address witness1.example.org --address 10.0.0.1"
		cmd.Flags().StringSliceVar(&addresses, "address", nil,
			"DNS name or IP `address` at which clients reach the node (repeatable)")
	}
	cmd.Flags().IntVar(&days, "days", defaultDays, "validity of the certificate, in `days`")
	cmd.Flags().StringVar(&request, "request", "", "sign the CSR (PKCS #10, PEM) in this `file` instead of "+
		"generating a key")
	cmd.Flags().BoolVar(&renew, "renew", false, "replace the existing certificate and key; the former certificate "+
		"is kept as tls-SERIAL.crt")
	cmd.RunE = c.runE(func(_ context.Context, args []string) error {
		who.Name = args[0]
		who.Role = identity.Role(role)
		who.Labels = labels
		m, err := c.dir.Issue(who, addresses, request, time.Duration(days)*certs.Day, renew)
		if err != nil {
			return err
		}
		where := "/etc/witnessd/tls on that " + string(kind)
		if kind == identity.User {
			where = "~/.config/witnessctl of that user"
		}
		next := "copy these files to " + where + ", the key with mode 0600, and remove the key here"
		if m.Rotating {
			next = "a CA rotation is in progress: distribute the new " + certs.CAFile +
				" everywhere before you\ninstall this certificate (witnessctl certs trust --help). Then " + next
		}
		if kind == identity.Node {
			next = addressesText(m.Addresses) + next
		}
		return c.printWritten(m.CertsResult, next+m.FormerNote)
	})
	return cmd
}

const nodeCertHelp = `Issue the certificate of a node. It is valid for the node's NAME and for each --address,
so that any gRPC client can verify the node (docs/reference/api.md). Nodes, agents and witnessctl do not check these
addresses.

Without --address, the certificate keeps the addresses of the one that it replaces, and gets those in the
configuration that witnessctl witness init wrote for the node. With --address, it has only those that you name.`

// addressesText lists the names under which gRPC clients can verify a node.
func addressesText(addresses []string) string {
	const remedy = "--renew --address, once for each DNS name or IP address\n"
	if len(addresses) == 0 {
		return "valid for no address; for gRPC clients other than ours, repeat this with " + remedy
	}
	return "valid for " + strings.Join(addresses, ", ") + "; if gRPC clients use other addresses, repeat this with\n" +
		remedy
}
