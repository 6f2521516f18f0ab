package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

func (c *certCommands) showCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show FILE...", Short: "show the owner, expiry and revocation of certificates",
		Long: `Show the owner, expiry and issuing CA of every certificate in the files. Two CAs may have the same name,
so the CA column shows the first digits of the key id. A certificate is shown as revoked if it is listed in
revoked.crl, in the CA directory or next to the certificate. For a revocation list, the command shows serial
numbers and dates, and the owners that the CA directory knows.`,
		Example: `  witnessctl certs show witness-ca/*/*/tls.crt
  witnessctl certs show witness-ca/ca.crt witness-ca/revoked.crl`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.RunE = c.runE(func(_ context.Context, args []string) error {
		all, err := c.dir.Inspect(args)
		if err != nil {
			return err
		}
		return c.printValue(all, func(v view.View) string {
			if len(all) == 0 {
				return "no certificate is revoked\n"
			}
			return certTable(v, all, clock.Now())
		})
	})
	return cmd
}

// keyDigits is the number of digits of a key id that tables show.
const keyDigits = 8

func certTable(v view.View, all []output.Certificate, now time.Time) string {
	t := table.Table{Columns: []table.Column{{Title: "FILE"}, {Title: "IDENTITY"}, {Title: "LEFT", Right: true},
		{Title: "EXPIRES"}, {Title: "CA", Drop: 2}, {Title: "SERIAL", Drop: 1}}}
	for _, s := range all {
		who := table.Cell{Text: s.Identity}
		left := validityCell(s, now)
		end := s.Expires.Format(time.DateOnly)
		switch {
		case s.Trouble != "":
			who = table.Cell{Text: s.Trouble, Style: table.Bad}
		case s.Identity == "":
			who.Text = "(not in the CA directory)"
		}
		if s.Expires.IsZero() {
			end = "-"
		}
		t.Rows = append(t.Rows, []table.Cell{{Text: s.File}, who, left, {Text: end},
			{Text: s.Authority[:min(keyDigits, len(s.Authority))]}, {Text: s.Serial}})
	}
	var text strings.Builder
	text.WriteString(t.Render(v.Screen))
	for _, s := range all {
		if len(s.Addresses) > 0 {
			text.WriteString(table.Clean(s.File+" is valid for "+strings.Join(s.Addresses, ", ")) + "\n")
		}
	}
	return text.String()
}

// validityCell formats the remaining validity of a certificate.
func validityCell(s output.Certificate, now time.Time) table.Cell {
	switch rest := s.Expires.Sub(now); {
	case !s.Revoked.IsZero():
		return table.Cell{Text: "revoked " + s.Revoked.Format(time.DateOnly), Style: table.Bad}
	case rest <= 0:
		return table.Cell{Text: "expired", Style: table.Bad}
	case rest < 30*certs.Day:
		return table.Cell{Text: view.Duration(rest), Style: table.Warn}
	default:
		return table.Cell{Text: view.Duration(rest)}
	}
}

// printWritten prints the files that were written and the next step.
func (c *certCommands) printWritten(m output.CertsResult, next string) error {
	return c.printValue(m, func(view.View) string {
		var b strings.Builder
		for _, f := range m.Files {
			b.WriteString("wrote " + f + "\n")
		}
		if m.Identity != "" {
			fmt.Fprintf(&b, "%s, until %s, serial %s\n", m.Identity, m.Expires.Format(time.DateOnly), m.Serial)
		}
		for _, gone := range m.Revoked {
			b.WriteString(revokedText(gone, string(c.dir)) + "\n")
		}
		return b.String() + next + "\n"
	})
}
