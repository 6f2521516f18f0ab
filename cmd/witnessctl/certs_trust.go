package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

func (c *certs) trust() *cobra.Command {
	cmd := &cobra.Command{
		Use: "trust [FILE...]", Short: "choose the authorities that everybody trusts",
		Long: `Choose which authorities everybody trusts: the one in --dir, and those whose certificates are in the files. It
writes a new ca.crt there and in the directory of each node, host and user.

To replace one authority with another without losing a connection:

  1. witnessctl certs init --witness NAME --dir new-ca --trust witness-ca/ca.crt
     Copy new-ca/ca.crt, which names both, over the ca.crt of every node, host and person.
  2. Make everybody a new certificate: witnessctl certs --dir new-ca node n1, and so on. Copy the files.
     Nodes that sign for hosts (authority: in their configuration) get new-ca's ca.crt and ca.key too.
  3. When nobody has a certificate of the old authority any more: witnessctl certs --dir new-ca trust
     Copy new-ca/ca.crt, which names the new one alone, to everybody again.

Whoever is left out of a step is cut off by the next one.`,
		Args: cobra.ArbitraryArgs, // names of files
	}
	cmd.RunE = c.does(func(_ context.Context, args []string) error {
		a, err := c.open()
		if err != nil {
			return err
		}
		if err := trusting(a, args); err != nil {
			return err
		}
		parties, err := fs.Glob(os.DirFS(c.dir), "*/*/"+fileAuthority)
		if err != nil {
			return fmt.Errorf("look for the parties' files: %w", err)
		}
		var m made
		for _, name := range append([]string{fileAuthority}, parties...) {
			path := c.path(filepath.FromSlash(name))
			if err := replace(file{path, a.CertPEM(), 0o644}); err != nil {
				return err
			}
			m.Files = append(m.Files, path)
		}
		if len(a.Others()) > 0 {
			return c.wrote(m, c.changing())
		}
		return c.wrote(m, "copy "+c.path(fileAuthority)+" over the "+fileAuthority+" of every node, host and person, if "+
			"all of them have certificates\nof this authority: connections of others are closed within seconds")
	})
	return cmd
}

// changing says what comes next where everybody is to trust two authorities.
func (c *certs) changing() string {
	return "next: copy " + c.path(fileAuthority) + " over the " + fileAuthority + " of every node, host and person. " +
		"Only then hand out certificates\nof this authority. witnessctl certs trust --help has all steps"
}

// trusting lets everybody trust the authorities in the files too, and no others.
func trusting(a *authority.Authority, files []string) error {
	var all []*x509.Certificate
	for _, path := range files {
		raw, err := textfile.ReadRaw(path)
		if err != nil {
			return fmt.Errorf("read the other authority: %w", err)
		}
		list, err := identity.Certificates(raw)
		if err != nil {
			return fmt.Errorf("read the other authority %s: %w", path, err)
		}
		for _, cert := range list {
			for _, u := range cert.URIs {
				if u.Scheme == identity.Scheme && u.Host != a.Witness() {
					return usagef("%s is of witness %s, and this authority of witness %s: parties of two witnesses do not speak "+
						"to each other", path, u.Host, a.Witness())
				}
			}
		}
		all = append(all, list...)
	}
	if err := a.Trust(all...); err != nil {
		return usagef("trust others: %v", err)
	}
	return nil
}
