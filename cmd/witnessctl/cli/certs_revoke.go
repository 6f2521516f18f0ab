package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
)

func (c *certCommands) revokeCommand() *cobra.Command {
	var serials []string
	cmd := &cobra.Command{
		Use: "revoke [FILE...]", Short: "revoke certificates",
		Long: `Add certificates to the revocation list (CRL). Then copy the list to every node and host, next to ca.crt
or to the path in tls.revoked. Connections with a revoked certificate are closed within seconds.

Name the certificate files or, if you have no copy, their serial numbers with --serial. "witnessctl certs
show" prints the serial number of a file and the contents of revoked.crl. For hosts that enroll and renew
automatically, the numbers are in "witnessctl events" (CHANGE, calls Enroll and Renew).

If a key was stolen, revoke all its unexpired certificates; --renew saved the former ones as tls-SERIAL.crt.
Install a new key and certificate (--renew) first, because a primary stops when its only certificate is
revoked.`,
		Example: `  witnessctl certs revoke witness-ca/hosts/db1/tls-*.crt
  witnessctl certs revoke --serial 3f21c0...`,
		Args: cobra.ArbitraryArgs, // names of files
	}
	cmd.Flags().StringArrayVar(&serials, "serial", nil, "a certificate's serial `number`, hexadecimal (repeatable)")
	cmd.RunE = c.runE(func(_ context.Context, args []string) error {
		if len(args)+len(serials) == 0 {
			return cmdline.UsageErrorf("name the certificates' files, or their numbers with --serial")
		}
		m, rotating, err := c.dir.Revoke(args, serials)
		if err != nil {
			return err
		}
		do := "copy it to every node and host, next to ca.crt or to the path in tls.revoked"
		if rotating {
			do += ", with the other CA's list appended"
		}
		return c.printWritten(m, do)
	})
	return cmd
}

func revokedText(r output.RevokedCertificate, dir string) string {
	if r.Identity == "" {
		return "revoked " + r.Serial + ": NO certificate in " + dir + " has that number. For hosts that enrolled with a " +
			"token,\nsee witnessctl events; if it is not there either, check for a typo"
	}
	return fmt.Sprintf("revoked %s, which was valid until %s, serial %s", r.Identity, r.Expires.Format(time.DateOnly),
		r.Serial)
}
