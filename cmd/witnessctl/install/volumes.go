package install

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

const (
	// nodeVolume is where a node's container mounts its volume.
	nodeVolume = "/var/lib/witnessd"
	adminName  = "admin"
)

// Volumes are those of a witness and its hosts, mounted below one directory. Every node has the CA and every host the
// database's password, so no single volume is needed to restore another.
type Volumes struct {
	Dir          string
	Nodes, Hosts []string
}

// Provision writes what is missing or about to expire. It can be interrupted at any point.
func (v Volumes) Provision(now time.Time) (output.InitResult, error) {
	i := &Installer{}
	if err := i.ParseNodes(v.Nodes); err != nil {
		return output.InitResult{}, err
	}
	for _, name := range slices.Concat(v.Nodes, v.Hosts, []string{adminName}) {
		if _, err := os.Stat(filepath.Join(v.Dir, name)); err != nil {
			return output.InitResult{}, cmdline.UsageErrorf("mount the volume of %s: %v", name, err)
		}
	}
	a, err := v.loadOrCreateCA(now)
	if err == nil {
		err = v.checkOneWitness(a)
	}
	if err != nil {
		return output.InitResult{}, err
	}
	i.Witness = a.Witness()
	i.Tokens = true
	i.UserConfig = filepath.Join(v.Dir, adminName, "witnessctl.yaml")
	p := provisioner{i, a, now}
	for _, n := range i.nodes {
		if err := p.writeNodeVolume(n, filepath.Join(v.Dir, n.name, "etc")); err != nil {
			return output.InitResult{}, err
		}
	}
	password, err := v.loadOrCreatePassword()
	for _, name := range v.Hosts {
		if dir := filepath.Join(v.Dir, name, agentfile.ContainerDir); err == nil {
			err = errors.Join(p.writeIdentity(identity.Identity{Kind: identity.Host, Name: name}, filepath.Join(dir, "tls")),
				i.writeFile(certs.File{Path: filepath.Join(dir, "password"), Content: password, Mode: 0o600}, false))
		}
	}
	admin := identity.Identity{Kind: identity.User, Name: adminName, Role: identity.Admin}
	err = errors.Join(err, p.writeIdentity(admin, filepath.Join(v.Dir, adminName, "witnessctl")), i.writeUserConfig())
	return output.InitResult{Witness: i.Witness, Files: i.files}, err
}

// readIfExists returns nil for a missing file.
func readIfExists(path ...string) ([]byte, error) {
	raw, err := os.ReadFile(filepath.Join(path...))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return raw, err
}

func (v Volumes) loadOrCreateCA(now time.Time) (*authority.Authority, error) {
	for _, name := range v.Nodes {
		cert, errCert := readIfExists(v.Dir, name, "etc", signingCA)
		key, errKey := readIfExists(v.Dir, name, "etc", signingKey)
		if err := errors.Join(errCert, errKey); err != nil {
			return nil, err
		}
		if cert != nil && key != nil {
			return authority.Read(cert, key)
		}
	}
	return authority.New(defaultWitness, now, certs.CADays*certs.Day)
}

// checkOneWitness fails if a node or host already has another CA.
func (v Volumes) checkOneWitness(a *authority.Authority) error {
	var paths []string
	for _, name := range v.Nodes {
		paths = append(paths, filepath.Join(name, "etc", signingCA), filepath.Join(name, "etc", defaultTLS.ca()))
	}
	for _, name := range v.Hosts {
		paths = append(paths, filepath.Join(name, agentfile.ContainerDir, defaultTLS.ca()))
	}
	for _, path := range paths {
		if trusted, err := readIfExists(v.Dir, path); err != nil ||
			(trusted != nil && !bytes.Contains(trusted, a.CertPEM())) {
			return errors.Join(err, &cmdline.UsageError{
				Text:   "nothing was written, because " + path + " has a CA that the first node's volume lacks",
				Remedy: "mount or restore the volumes of one witness; see \"Lost volumes\" in docs/guides/containers.md"})
		}
	}
	return nil
}

func (v Volumes) loadOrCreatePassword() ([]byte, error) {
	for _, name := range v.Hosts {
		password, err := readIfExists(v.Dir, name, agentfile.ContainerDir, "password")
		if err != nil || password != nil {
			return password, err
		}
	}
	return []byte(rand.Text() + "\n"), nil
}

type provisioner struct {
	*Installer
	ca  *authority.Authority
	now time.Time
}

func (p provisioner) writeNodeVolume(n node, dir string) error {
	text, err := p.renderConfig(n, nodeVolume+"/etc", defaultTLS)
	if err == nil {
		text, err = deploy.Fill(text, map[string]string{"data_dir": nodeVolume + "/data"})
	}
	if err == nil { // The CA comes first, so that an interrupted run leaves no certificate without it.
		err = p.writeCA(p.ca, dir)
	}
	if err != nil {
		return err
	}
	return errors.Join(p.writeIdentity(identity.Identity{Kind: identity.Node, Name: n.name}, filepath.Join(dir, "tls")),
		p.writeFile(certs.File{Path: filepath.Join(dir, nodeConfig), Content: []byte(text), Mode: 0o644}, false))
}

// writeIdentity keeps the key when it renews a certificate, so that a running program never sees two that do not match.
func (p provisioner) writeIdentity(who identity.Identity, dir string) error {
	cert, errCert := readIfExists(dir, certs.CertFile)
	keyPEM, errKey := readIfExists(dir, certs.KeyFile)
	trusted, errCA := readIfExists(dir, certs.CAFile)
	if err := errors.Join(errCert, errKey, errCA); err != nil {
		return err
	}
	var key crypto.Signer
	if pair, err := tls.X509KeyPair(cert, keyPEM); err == nil && bytes.Contains(trusted, p.ca.CertPEM()) {
		if leaf := pair.Leaf; leaf.NotAfter.Sub(p.now) > leaf.NotAfter.Sub(leaf.NotBefore)/3 {
			return nil
		}
		key, _ = pair.PrivateKey.(crypto.Signer)
	}
	var err error
	if key == nil {
		if key, err = authority.NewKey(); err != nil {
			return err
		}
	}
	who.Witness = p.ca.Witness()
	cert, errCert = p.ca.Sign(key.Public(), who, p.now, certs.MachineDays*certs.Day)
	keyPEM, errKey = authority.KeyPEM(key)
	err = errors.Join(errCert, errKey)
	for _, f := range []certs.File{
		{Path: certs.CAFile, Content: p.ca.CertPEM()}, {Path: certs.KeyFile, Content: keyPEM},
		{Path: certs.CertFile, Content: cert},
	} {
		if err == nil && (f.Path != certs.CAFile || !bytes.Contains(trusted, f.Content)) {
			err = p.writeFile(certs.File{Path: filepath.Join(dir, f.Path), Content: f.Content, Mode: modeOf(f.Path)}, true)
		}
	}
	return err
}

// DescribeFiles lists the files that Provision has written.
func DescribeFiles(r output.InitResult) string {
	var b strings.Builder
	for _, f := range r.Files {
		if f.Result == resultNew {
			fmt.Fprintf(&b, "wrote %s\n", f.Path)
		}
	}
	return b.String() + "the volumes of witness " + r.Witness + " are complete\n"
}
