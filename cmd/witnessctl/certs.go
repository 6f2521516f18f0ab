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

// The files of an authority's directory, and of a party's.
const (
	fileAuthority    = "ca.crt"
	fileAuthorityKey = "ca.key"
	fileRevoked      = "revoked.crl"
	fileCert         = "tls.crt"
	fileKey          = "tls.key"
)

// defaultAuthority is the directory of an authority, below the one that a command runs in.
const defaultAuthority = "witness-ca"

const (
	day          = 24 * time.Hour
	authorityFor = 3650 // days
	partyFor     = 365
	userFor      = 90
)

func (r *run) certs() *cobra.Command {
	c := &certs{run: r}
	cmd := group("certs", "make and revoke certificates, without a witness",
		`Make certificates for nodes, hosts and users with a small certificate authority. Nothing is sent over the network:
everything is written to the authority's directory. Keep that on a machine of its own, because whoever reads ca.key can
be anybody. You can also use an authority of your own: docs/security.md says what its certificates must contain.

Each node, host and user gets a directory with tls.crt, tls.key and ca.crt. Copy these files to /etc/witnessd/tls on
the node or host, or to ~/.config/witnessctl for a person.`,
		c.init(), c.party(identity.Node), c.party(identity.Host), c.party(identity.User), c.trust(), c.revoke(), c.show())
	cmd.PersistentFlags().StringVar(&c.dir, "dir", defaultAuthority, "the authority's `directory`")
	return cmd
}

// certs are the commands that work with the authority's directory.
type certs struct {
	*run
	dir string
}

func (c *certs) init() *cobra.Command {
	var witness string
	var days int
	var trust []string
	cmd := &cobra.Command{
		Use: "init", Short: "make the authority of a witness", Args: names(),
		Long: `Make a certificate authority for a witness, in a new directory. If another authority is already in use, name
its certificate with --trust. Otherwise those who have new certificates and those who have old ones refuse
each other, and every primary stops. "witnessctl certs trust --help" explains how to replace one authority
with another.`,
		Example: `  witnessctl certs init --witness house
  witnessctl certs init --witness house --dir new-ca --trust witness-ca/ca.crt`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&witness, "witness", "", "`name` of the witness, in all certificates of its parties")
	cmd.Flags().IntVar(&days, "days", authorityFor, "how many `days` the authority lasts")
	cmd.Flags().StringArrayVar(&trust, "trust", nil, "`file` with the certificate of another authority that is in use "+
		"(repeatable)")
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
		next := "next: witnessctl certs node n1, ... certs host db1, ... certs user NAME --role admin\n" +
			"if another authority is in use already, begin again with --trust and its certificate: see --help"
		if len(a.Others()) > 0 {
			next = c.changing()
		}
		return c.wrote(m, "the authority of witness "+witness+". Keep "+fileAuthorityKey+
			" where nobody else can read it.\n"+next)
	})
	return cmd
}

// found makes an authority, and says which files it wrote.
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
		return nil, nil, fmt.Errorf("make the authority's directory: %w", err)
	}
	files := []file{{c.path(fileAuthorityKey), key, 0o600}, {c.path(fileAuthority), a.CertPEM(), 0o644},
		{c.path(fileRevoked), list, 0o644}}
	return a, files, create(files...)
}

// path is that of a file in the authority's directory.
func (c *certs) path(name string) string { return filepath.Join(c.dir, name) }

// open reads the authority.
func (c *certs) open() (*authority.Authority, error) {
	cert, err := textfile.ReadRaw(c.path(fileAuthority))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &usageError{text: "no authority is in " + c.dir,
			do: "name its directory with --dir, or make one with witnessctl certs init"}
	}
	if err != nil {
		return nil, fmt.Errorf("read the authority: %w", err)
	}
	key, err := textfile.ReadRaw(c.path(fileAuthorityKey))
	if err != nil {
		return nil, fmt.Errorf("read the authority: %w", err)
	}
	if err := identity.Private(c.path(fileAuthorityKey)); err != nil {
		return nil, fmt.Errorf("read the authority: %w", err)
	}
	return authority.Read(cert, key)
}
