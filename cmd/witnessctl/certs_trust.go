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
		a, err := c.LoadCA()
		if err != nil {
			return err
		}
		if err := setTrusted(a, args); err != nil {
			return err
		}
		parties, err := fs.Glob(os.DirFS(c.dir), "*/*/"+CAFile)
		if err != nil {
			return fmt.Errorf("list the copies of ca.crt: %w", err)
		}
		var m CertsResult
		for _, name := range append([]string{CAFile}, parties...) {
			path := c.Path(filepath.FromSlash(name))
			if err := ReplaceFiles(File{path, a.CertPEM(), 0o644}); err != nil {
				return err
			}
			m.Files = append(m.Files, path)
		}
		if len(a.Others()) > 0 {
			return c.printWritten(m, c.rotationHint())
		}
		return c.printWritten(m, "copy "+c.Path(CAFile)+" over the "+CAFile+" of every node, host and user, once "+
			"all of them have certificates\nfrom this CA: other connections are closed within seconds")
	})
	return cmd
}

// rotationHint returns the next step while two CAs are trusted.
func (c *certCommands) rotationHint() string {
	return "next: copy " + c.Path(CAFile) + " over the " + CAFile + " of every node, host and user. " +
		"Only then distribute certificates\nfrom this CA. See witnessctl certs trust --help for all steps"
}

// setTrusted replaces the additional CAs that a trusts with those in the files.
func setTrusted(a *authority.Authority, files []string) error {
	var all []*x509.Certificate
	for _, path := range files {
		raw, err := textfile.ReadRaw(path)
		if err != nil {
			return fmt.Errorf("read the other CA: %w", err)
		}
		list, err := identity.Certificates(raw)
		if err != nil {
			return fmt.Errorf("read the other CA %s: %w", path, err)
		}
		for _, cert := range list {
			for _, u := range cert.URIs {
				if u.Scheme == identity.Scheme && u.Host != a.Witness() {
					return usagef("%s belongs to witness %s, but this CA belongs to witness %s: peers of different witnesses "+
						"cannot connect", path, u.Host, a.Witness())
				}
			}
		}
		all = append(all, list...)
	}
	if err := a.Trust(all...); err != nil {
		return usagef("add the trusted CAs: %v", err)
	}
	return nil
}
