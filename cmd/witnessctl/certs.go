package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

// File names in the CA directory and in the directories of nodes, hosts and users.
const (
	fileAuthority    = "ca.crt"
	fileAuthorityKey = "ca.key"
	fileRevoked      = "revoked.crl"
	fileCert         = "tls.crt"
	fileKey          = "tls.key"
)

// defaultAuthority is relative to the working directory.
const defaultAuthority = "witness-ca"

const (
	day          = 24 * time.Hour
	authorityFor = 3650 // days
	partyFor     = 365
	userFor      = 90
)

func (r *run) certs() *cobra.Command {
	c := &certs{run: r}
	cmd := group("certs", "issue and revoke certificates offline",
		`Issue certificates for nodes, hosts and users with a built-in certificate authority (CA). These commands
work offline and write only to the CA directory. Keep that directory on a separate machine: anyone with ca.key
can impersonate any node, host or user. To use your own CA instead, see docs/security.md.

Each node, host and user gets a directory with tls.crt, tls.key and ca.crt. Copy these files to
/etc/witnessd/tls on a node or host, or to ~/.config/witnessctl for a user.`,
		c.init(), c.party(identity.Node), c.party(identity.Host), c.party(identity.User), c.trust(), c.revoke(), c.show())
	cmd.PersistentFlags().StringVar(&c.dir, "dir", defaultAuthority, "CA `directory`")
	return cmd
}

// certs holds the state that the certs subcommands share.
type certs struct {
	*run
	dir string
}

func (c *certs) init() *cobra.Command {
	var witness string
	var days int
	var trust []string
	cmd := &cobra.Command{
		Use: "init", Short: "create the CA of a witness", Args: names(),
		Long: `Create the CA of a witness in a new directory. If another CA is already in use, pass its certificate with
--trust. Otherwise peers with old and new certificates reject each other, and every primary stops. See
"witnessctl certs trust --help" for how to rotate the CA.`,
		Example: `  witnessctl certs init --witness house
  witnessctl certs init --witness house --dir new-ca --trust witness-ca/ca.crt`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&witness, "witness", "", "`name` of the witness, included in every certificate")
	cmd.Flags().IntVar(&days, "days", authorityFor, "validity of the CA, in `days`")
	cmd.Flags().StringArrayVar(&trust, "trust", nil, "certificate `file` of another CA that is in use (repeatable)")
	cmd.RunE = c.does(func(context.Context, []string) error {
		if witness == "" {
			return usagef("name the witness with --witness NAME")
		}
		a, files, err := c.found(witness, days, trust)
		if err != nil {
			return err
		}
		m := made{Expires: time.Now().Add(time.Duration(days) * day)}
		for _, f := range files {
			m.Files = append(m.Files, f.path)
		}
		next := "next: witnessctl certs node n1, ... certs host db1, ... certs user NAME --role admin\nif another CA is " +
			"already in use, start over and pass its certificate with --trust: see --help"
		if len(a.Others()) > 0 {
			next = c.changing()
		}
		return c.wrote(m, "created the CA of witness "+witness+". Keep "+fileAuthorityKey+
			" secret.\n"+next)
	})
	return cmd
}

// found creates a CA that also trusts the CAs in the given files, and returns the files that it wrote.
func (c *certs) found(witness string, days int, trust []string) (*authority.Authority, []file, error) {
	a, err := authority.New(witness, time.Now(), time.Duration(days)*day)
	if err != nil {
		return nil, nil, usagef("%v", err)
	}
	if err := trusting(a, trust); err != nil {
		return nil, nil, err
	}
	key, err := a.KeyPEM()
	if err != nil {
		return nil, nil, err
	}
	list, err := a.Revoke(nil, time.Now())
	if err != nil {
		return nil, nil, err
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("create the CA directory: %w", err)
	}
	files := []file{{c.path(fileAuthorityKey), key, 0o600}, {c.path(fileAuthority), a.CertPEM(), 0o644},
		{c.path(fileRevoked), list, 0o644}}
	return a, files, create(files...)
}

// path returns the path of a file in the directory.
func (c *certs) path(name string) string { return filepath.Join(c.dir, name) }

// open reads the CA's certificate and key. It rejects a key that other users can read.
func (c *certs) open() (*authority.Authority, error) {
	cert, err := textfile.ReadRaw(c.path(fileAuthority))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &usageError{text: "no CA found in " + c.dir,
			do: "name its directory with --dir, or create one with witnessctl certs init"}
	}
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	key, err := textfile.ReadRaw(c.path(fileAuthorityKey))
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	if err := identity.Private(c.path(fileAuthorityKey)); err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	return authority.Read(cert, key)
}
