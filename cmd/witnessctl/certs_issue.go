package main

import (
	"context"
	"encoding/pem"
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
	defaultDays := MachineDays
	if kind == identity.User {
		defaultDays = UserDays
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
		who.Name, who.Role, who.Labels = args[0], identity.Role(role), labels
		m, err := c.Issue(who, addresses, request, time.Duration(days)*day, renew)
		if err != nil {
			return err
		}
		where := "/etc/witnessd/tls on that " + string(kind)
		if kind == identity.User {
			where = "~/.config/witnessctl of that user"
		}
		next := "copy these files to " + where + ", the key with mode 0600, and remove the key here"
		if m.authorities > 1 {
			next = "a CA rotation is in progress: distribute the new " + CAFile +
				" everywhere before you\ninstall this certificate (witnessctl certs trust --help). Then " + next
		}
		if kind == identity.Node {
			next = addressesText(m.Addresses) + next
		}
		return c.printWritten(m, next+m.former)
	})
	return cmd
}

func (c *certCommands) Issue(
	who identity.Identity, addresses []string, request string, valid time.Duration, renew bool,
) (CertsResult, error) {
	a, err := c.LoadCA()
	if err != nil {
		return CertsResult{}, err
	}
	who.Witness = a.Witness()
	if err := who.Validate(); err != nil {
		return CertsResult{}, usagef("%v", err)
	}
	if who.Kind == identity.Node {
		if addresses, err = c.nodeAddresses(who.Name, addresses); err != nil {
			return CertsResult{}, err
		}
	}
	dir := c.Path(filepath.Join(string(who.Kind)+"s", who.Name))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return CertsResult{}, fmt.Errorf("create the certificate's directory: %w", err)
	}
	key, cert, err := signCertificate(a, who, addresses, request, valid)
	if err != nil {
		return CertsResult{}, err
	}
	signed, err := identity.Certificates(cert)
	if err != nil {
		return CertsResult{}, fmt.Errorf("parse the new certificate: %w", err)
	}
	m := CertsResult{Identity: who.URI().String(), Serial: serialText(signed[0]), Expires: signed[0].NotAfter,
		Addresses: authority.Addresses(signed[0]), authorities: 1 + len(a.Others())}
	files := []File{{filepath.Join(dir, CertFile), cert, 0o644}}
	if key != nil {
		files = append(files, File{filepath.Join(dir, KeyFile), key, 0o600})
	}
	write := CreateFiles
	if renew {
		write = ReplaceFiles
		m.former, err = c.archiveFormer(dir)
	}
	if err == nil {
		err = write(files...)
	}
	if err != nil {
		return CertsResult{}, err
	}
	files = append(files, File{filepath.Join(dir, CAFile), a.CertPEM(), 0o644})
	for _, f := range files {
		m.Files = append(m.Files, f.Path)
	}
	return m, ReplaceFiles(files[len(files)-1])
}

// archiveFormer saves the certificate that is about to be replaced under its serial number, so that it can still be
// revoked. It returns instructions for that: a replaced certificate stays valid, even if the new one has fewer
// privileges.
func (c *certCommands) archiveFormer(dir string) (message string, err error) {
	former, err := readCert(filepath.Join(dir, CertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("keep the former certificate: %w", err)
	}
	raw := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: former.Raw})
	path := filepath.Join(dir, "tls-"+serialText(former)+".crt")
	if err := ReplaceFiles(File{path, raw, 0o644}); err != nil || time.Now().After(former.NotAfter) {
		return "", err
	}
	return fmt.Sprintf("\nthe FORMER certificate, %s, stays valid until %s. Revoke it once the new one is in use:\n  "+
		"witnessctl certs revoke --dir %s %s", ownerOf(former), former.NotAfter.Format(time.DateOnly), c.dir, path), nil
}

// signCertificate issues a certificate for a new key, or for the key in a CSR file. With a CSR, key is nil.
func signCertificate(
	a *authority.Authority, who identity.Identity, addresses []string, request string, valid time.Duration,
) (key, cert []byte, err error) {
	if request != "" {
		raw, err := textfile.ReadRaw(request)
		if err != nil {
			return nil, nil, fmt.Errorf("read the request: %w", err)
		}
		public, err := authority.RequestedKey(raw)
		if err != nil {
			return nil, nil, err
		}
		cert, err = a.SignWithAddresses(public, who, addresses, time.Now(), valid)
		return nil, cert, err
	}
	private, err := authority.NewKey()
	if err != nil {
		return nil, nil, err
	}
	if cert, err = a.SignWithAddresses(private.Public(), who, addresses, time.Now(), valid); err != nil {
		return nil, nil, err
	}
	key, err = authority.KeyPEM(private)
	return key, cert, err
}
