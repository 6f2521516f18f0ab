package install

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// The files that deploy.InspectScript reports besides nodeConfig and those of a tlsDir, relative to nodeConfigDir.
const (
	signingCA  = nodeAuthority + "/" + certs.CAFile
	signingKey = nodeAuthority + "/" + certs.CAKeyFile
)

// machine holds the files that exist on a node or database host, by name.
type machine map[string]installedFile

type installedFile struct {
	hash         string              // SHA-256, in hexadecimal
	certificates []*x509.Certificate // never empty for a .crt file
}

func (m machine) has(name string) bool {
	_, ok := m[name]
	return ok
}

// InspectNodes runs deploy.InspectScript on every node, and passes the output to CheckReports.
func (i *Installer) InspectNodes(ctx context.Context, stderr io.Writer) error {
	reports := map[string]string{}
	for _, n := range i.nodes {
		var report strings.Builder
		if err := runShell(ctx, i.inspectCommand(n), &report, stderr); err != nil {
			return fmt.Errorf("cannot inspect %s, so nothing was written: %w; %s", n.address, err, i.loginRemedy())
		}
		reports[n.name] = report.String()
	}
	return i.CheckReports(reports)
}

// inspectCommand returns the shell command that prints a node's report. With sudo the report passes through a file,
// because ssh would mix it with the password prompt.
func (i *Installer) inspectCommand(n node) string {
	script := proc.ShellQuote("sh -c " + proc.ShellQuote(deploy.InspectScript))
	if !i.Sudo {
		return fmt.Sprintf("ssh root@%s %s </dev/null", n.address, script)
	}
	return fmt.Sprintf(`tmp=$(ssh -n %[1]s mktemp) || exit
ssh -t %[1]s "sudo "%[2]s" >$tmp" >&2; status=$?
ssh -n %[1]s "cat $tmp && rm $tmp" && exit $status`, n.address, script)
}

// CheckReports fails if the installation would replace a CA or an identity that does not belong to the CA directory,
// or would lock a host out. reports holds the output of deploy.InspectScript by machine; a machine that is not a node
// is a database host. Call it before WriteFiles, so that a refusal leaves no second CA and no useless admin behind.
func (i *Installer) CheckReports(reports map[string]string) error {
	ours, err := i.loadBundle()
	if err != nil {
		return err
	}
	for _, n := range i.nodes {
		if _, ok := reports[n.name]; !ok && len(ours) == 0 {
			return fmt.Errorf("%s has no CA, and %s could not be inspected for one, so nothing was written", i.Dir, n.name)
		}
	}
	i.installed = map[string]machine{}
	var conflicts []string
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		m, err := parseReport(reports[name])
		if err != nil {
			return fmt.Errorf("cannot inspect %s, so nothing was written: %w", name, err)
		}
		i.installed[name] = m
		if conflict := i.findConflict(name, m, ours); conflict != "" {
			conflicts = append(conflicts, name+" "+conflict)
		}
	}
	if len(conflicts) == 0 {
		return nil
	}
	return &cmdline.UsageError{Text: "nothing was written, because " + strings.Join(conflicts, "; "),
		Remedy: "check the node names, and name this witness's current CA directory with --dir (Ansible: " +
			"witnessd_authority); see \"Repeat the installation\" in docs/guides/certificates.md"}
}

// loadBundle returns the directory's CA followed by the others that it trusts, or nothing if it has no CA yet.
func (i *Installer) loadBundle() ([]*x509.Certificate, error) {
	if _, err := os.Stat(i.Dir.Path(certs.CAFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	a, err := i.Dir.LoadCA()
	if err != nil {
		return nil, err
	}
	return identity.Certificates(a.CertPEM())
}

// parseReport reads the output of deploy.InspectScript. It skips other lines, which a login script may print.
func parseReport(report string) (machine, error) {
	m := machine{}
	for line := range strings.Lines(report) {
		if line = strings.TrimSpace(line); line == "inspected" {
			return m, nil
		}
		fields := strings.Split(line, ":")
		if len(fields) != 4 || fields[0] != "file" {
			continue
		}
		name := fields[1]
		file := installedFile{hash: fields[2]}
		raw, err := base64.StdEncoding.DecodeString(fields[3])
		if err == nil && filepath.Ext(name) == ".crt" {
			file.certificates, err = identity.Certificates(raw)
		}
		if err != nil {
			return nil, fmt.Errorf("%s/%s: %w; repair it or move it away", nodeConfigDir, name, err)
		}
		m[name] = file
	}
	return nil, errors.New("it is unreachable, or " + nodeConfigDir + " cannot be read there")
}

// findConflict returns what forbids the installation, as a phrase that follows the machine's name, or "".
func (i *Installer) findConflict(name string, m machine, ours []*x509.Certificate) string {
	for _, d := range []tlsDir{defaultTLS, nodeTLS, agentTLS} {
		if m.has(d.ca()) && (len(ours) == 0 || !containsAll(m[d.ca()].certificates, ours[:1])) {
			return fmt.Sprintf("belongs to a witness whose CA is not in %s", i.Dir)
		}
	}
	if !slices.ContainsFunc(i.nodes, func(n node) bool { return n.name == name }) {
		return "" // A host's files are never replaced.
	}
	own := i.selectTLSDir(name)
	for _, file := range []string{own.ca(), signingCA} {
		if !containsAll(ours, m[file].certificates) {
			return fmt.Sprintf("has a CA in %s/%s that %s lacks", nodeConfigDir, file, i.Dir)
		}
	}
	// An interrupted copy can leave a file without the certificate that shows its origin.
	for _, f := range []struct{ name, proof string }{
		{own.key(), own.cert()}, {signingKey, signingCA}, {nodeConfig, own.ca()},
	} {
		if m.has(f.name) && !m.has(f.proof) && !hasHash(filepath.Join(i.Dir.NodeDir(name), f.name), m[f.name].hash) {
			return fmt.Sprintf("has a file %s/%s that is not from %s", nodeConfigDir, f.name, i.Dir)
		}
	}
	if !m.has(own.cert()) {
		return ""
	}
	return i.findIdentityConflict(name, m[own.cert()].certificates[0], ours)
}

// findIdentityConflict is findConflict for a node's own certificate, which may have expired.
func (i *Installer) findIdentityConflict(name string, cert *x509.Certificate, ours []*x509.Certificate) string {
	who, err := identity.Of(cert)
	issuedBy := func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil }
	if err != nil || !slices.ContainsFunc(ours, issuedBy) {
		return "has a certificate from another CA"
	}
	if who.Kind != identity.Node || who.Name != name {
		return "has the certificate of " + who.String()
	}
	// A certificate that was replaced may have been revoked. WriteFiles issues a missing one.
	raw, _ := configfile.ReadRaw(i.Dir.Path(filepath.Join("nodes", name, certs.CertFile)))
	if local, err := identity.Certificates(raw); err == nil && cert.NotBefore.After(local[0].NotBefore) {
		return fmt.Sprintf("has a newer certificate than %s", i.Dir)
	}
	return ""
}

func containsAll(bundle, wanted []*x509.Certificate) bool {
	return !slices.ContainsFunc(wanted, func(c *x509.Certificate) bool { return !slices.ContainsFunc(bundle, c.Equal) })
}

func hasHash(path, hash string) bool {
	raw, err := configfile.ReadRaw(path)
	return err == nil && fmt.Sprintf("%x", sha256.Sum256(raw)) == hash
}
