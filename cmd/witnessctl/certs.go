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
	CAFile    = "ca.crt"
	CAKeyFile = "ca.key"
	CRLFile   = "revoked.crl"
	CertFile  = "tls.crt"
	KeyFile   = "tls.key"
)

// defaultCADir is relative to the working directory.
const defaultCADir = "witness-ca"

const (
	day         = 24 * time.Hour
	CADays      = 3650 // days
	MachineDays = 365
	UserDays    = 90
)

func (r *runner) certsCommand() *cobra.Command {
	c := &certCommands{runner: r}
	cmd := groupCommand("certs", "issue and revoke certificates offline",
		`Issue certificates for nodes, hosts and users with a built-in certificate authority (CA). These commands
work offline and write only to the CA directory. Keep that directory on a separate machine: anyone with ca.key
can impersonate any node, host or user. To use your own CA instead, see docs/security.md.

Each node, host and user gets a directory with tls.crt, tls.key and ca.crt. Copy these files to
/etc/witnessd/tls on a node or host, or to ~/.config/witnessctl for a user.`,
		c.initCommand(), c.issueCommand(identity.Node), c.issueCommand(identity.Host), c.issueCommand(identity.User), c.trustCommand(), c.revokeCommand(), c.showCommand())
	cmd.PersistentFlags().StringVar(&c.dir, "dir", defaultCADir, "CA `directory`")
	return cmd
}

// certCommands holds the state that the certs subcommands share.
type certCommands struct {
	*runner
	dir string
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
	cmd.Flags().IntVar(&days, "days", CADays, "validity of the CA, in `days`")
	cmd.Flags().StringArrayVar(&trust, "trust", nil, "certificate `file` of another CA that is in use (repeatable)")
	cmd.RunE = c.runE(func(context.Context, []string) error {
		if witness == "" {
			return usagef("name the witness with --witness NAME")
		}
		a, files, err := c.CreateCA(witness, days, trust)
		if err != nil {
			return err
		}
		m := CertsResult{Expires: time.Now().Add(time.Duration(days) * day)}
		for _, f := range files {
			m.Files = append(m.Files, f.Path)
		}
		next := "next: witnessctl certs node n1, ... certs host db1, ... certs user NAME --role admin\nif another CA is " +
			"already in use, start over and pass its certificate with --trust: see --help"
		if len(a.Others()) > 0 {
			next = c.rotationHint()
		}
		return c.printWritten(m, "created the CA of witness "+witness+". Keep "+CAKeyFile+
			" secret.\n"+next)
	})
	return cmd
}

// CreateCA creates a CA that also trusts the CAs in the given files, and returns the files that it wrote.
func (c *certCommands) CreateCA(witness string, days int, trust []string) (*authority.Authority, []File, error) {
	a, err := authority.New(witness, time.Now(), time.Duration(days)*day)
	if err != nil {
		return nil, nil, usagef("%v", err)
	}
	if err := setTrusted(a, trust); err != nil {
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
	files := []File{{c.Path(CAKeyFile), key, 0o600}, {c.Path(CAFile), a.CertPEM(), 0o644},
		{c.Path(CRLFile), list, 0o644}}
	return a, files, CreateFiles(files...)
}

// Path returns the path of a file in the directory.
func (c *certCommands) Path(name string) string { return filepath.Join(c.dir, name) }

// LoadCA reads the CA's certificate and key. It rejects a key that other users can read.
func (c *certCommands) LoadCA() (*authority.Authority, error) {
	cert, err := textfile.ReadRaw(c.Path(CAFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &usageError{Text: "no CA found in " + c.dir,
			Remedy: "name its directory with --dir, or create one with witnessctl certs init"}
	}
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	key, err := textfile.ReadRaw(c.Path(CAKeyFile))
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	if err := identity.Private(c.Path(CAKeyFile)); err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	return authority.Read(cert, key)
}
