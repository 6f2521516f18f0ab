// Package install implements witnessctl witness init: it generates the files of a new witness, and copies them to the
// nodes.
package install

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Installer generates the files of a new witness: a CA directory with one subdirectory per node below etc.
type Installer struct {
	Dir     certs.Dir
	Witness string // the name of the witness; optional
	Admin   string // the name of the first admin
	Tokens  bool   // give the nodes the CA key
	Join    bool   // the nodes wait to be added to a running witness
	Sudo    bool   // log in to the nodes as an ordinary user with sudo, instead of as root
	// UserConfig and UserTLS are the paths of the configuration file and certificate directory of witnessctl. They are
	// empty if the user has no home directory.
	UserConfig, UserTLS string

	nodes     []node
	installed map[string]machine // by name; set by CheckReports
	adminTLS  string             // set by WriteFiles

	files []output.InitFile
}

const defaultWitness = "house"

const (
	resultNew       = "new"
	resultUnchanged = "unchanged"
	resultKept      = "kept"
)

const (
	// nodeConfigDir is the configuration directory on a node.
	nodeConfigDir = "/etc/witnessd"
	// Its entries.
	nodeConfig, nodeAuthority = certs.NodeConfigFile, "authority"
)

// stagingDir returns the directory that is copied to /etc on a node.
func (i *Installer) stagingDir(n node) string { return i.Dir.NodeDir(n.name) }

// certSubdirs returns the subdirectories of a node's staging directory.
func (i *Installer) certSubdirs(n node) []string {
	dirs := []string{string(i.stagedTLSDir(n.name))}
	if i.Tokens {
		dirs = append(dirs, nodeAuthority)
	}
	return dirs
}

// WriteFiles generates the missing files. Call ParseNodes first.
func (i *Installer) WriteFiles() error {
	a, err := i.loadOrCreateCA()
	if err != nil {
		return err
	}
	for _, n := range i.nodes {
		if err := i.writeNode(a, n); err != nil {
			return err
		}
	}
	if i.Join {
		return nil
	}
	return i.writeAdmin(a)
}

// loadOrCreateCA returns the CA in the directory, and creates one if there is none.
func (i *Installer) loadOrCreateCA() (*authority.Authority, error) {
	_, err := os.Stat(i.Dir.Path(certs.CAFile))
	if errors.Is(err, fs.ErrNotExist) {
		if i.Join {
			return nil, &cmdline.UsageError{Text: fmt.Sprintf("--join needs the CA of the running witness, but %s has none",
				i.Dir),
				Remedy: "name its directory with --dir"}
		}
		if i.Witness == "" {
			i.Witness = defaultWitness
		}
		a, files, err := i.Dir.CreateCA(i.Witness, certs.CADays, nil)
		for _, f := range files {
			i.files = append(i.files, output.InitFile{Path: f.Path, Result: resultNew})
		}
		return a, err
	}
	a, err := i.Dir.LoadCA()
	if err != nil {
		return nil, err
	}
	if i.Witness != "" && i.Witness != a.Witness() {
		return nil, &cmdline.UsageError{Text: fmt.Sprintf("the CA in %s belongs to witness %s", i.Dir, a.Witness()),
			Remedy: "use another --dir for witness " + i.Witness}
	}
	i.Witness = a.Witness()
	return a, nil
}

// issuedDir returns where the CA keeps an identity's certificate and key.
func (i *Installer) issuedDir(who identity.Identity) string {
	return i.Dir.Path(filepath.Join(string(who.Kind)+"s", who.Name))
}

// installCertificate issues a certificate unless one exists, and copies it with its key and ca.crt to folder.
func (i *Installer) installCertificate(who identity.Identity, days int, folder string, addresses ...string) error {
	from := i.issuedDir(who)
	for _, name := range []string{certs.CertFile, certs.KeyFile} {
		if _, err := os.Stat(filepath.Join(from, name)); errors.Is(err, fs.ErrNotExist) {
			// A certificate whose key was moved away must be reissued too.
			if _, err := i.Dir.Issue(who, addresses, "", time.Duration(days)*certs.Day, true); err != nil {
				return err
			}
			break
		}
	}
	for _, name := range []string{certs.CertFile, certs.KeyFile, certs.CAFile} {
		raw, err := configfile.ReadRaw(filepath.Join(from, name))
		if err != nil {
			return fmt.Errorf("read a certificate's files: %w", err)
		}
		if err := i.writeFile(certs.File{Path: filepath.Join(folder, name), Content: raw, Mode: modeOf(name)},
			true); err != nil {
			return err
		}
	}
	return nil
}

// modeOf returns a file's mode. Keys are readable only by their owner.
func modeOf(name string) os.FileMode {
	if filepath.Ext(name) == ".key" {
		return 0o600
	}
	return 0o644
}

// checkNotRevoked refuses a joining node whose name already has a revoked certificate.
func (i *Installer) checkNotRevoked(who identity.Identity) error {
	path := filepath.Join(i.issuedDir(who), certs.CertFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	found, err := i.Dir.Inspect([]string{path})
	if len(found) > 0 && !found[0].Revoked.IsZero() {
		return fmt.Errorf("%s cannot join, because its certificate is revoked: give the new node another name", who.Name)
	}
	return err
}

func (i *Installer) writeNode(a *authority.Authority, n node) error {
	who := identity.Identity{Kind: identity.Node, Name: n.name}
	if i.Join {
		if err := i.checkNotRevoked(who); err != nil {
			return err
		}
	}
	folder := i.stagingDir(n)
	own := i.selectTLSDir(n.name)
	if err := i.moveStagedTLS(n, own); err != nil {
		return err
	}
	if err := i.installCertificate(who, certs.MachineDays, filepath.Join(folder, string(own)), n.address); err != nil {
		return err
	}
	if err := os.Chmod(folder, configDirMode(own)); err != nil { // The copy preserves it.
		return err
	}
	if i.Tokens {
		if err := i.writeCA(a, folder); err != nil {
			return err
		}
	}
	text, err := i.renderConfig(n, nodeConfigDir, own)
	if err != nil {
		return err
	}
	return i.writeFile(certs.File{Path: filepath.Join(folder, nodeConfig), Content: []byte(text), Mode: 0o644}, false)
}

// writeCA copies the CA with its key to a node's directory.
func (i *Installer) writeCA(a *authority.Authority, dir string) error {
	key, err := a.KeyPEM()
	// The key comes first, so that an interrupted run leaves no CA that cannot sign.
	for _, f := range []certs.File{{Path: signingKey, Content: key}, {Path: signingCA, Content: a.CertPEM()}} {
		if err == nil {
			err = i.writeFile(certs.File{Path: filepath.Join(dir, f.Path), Content: f.Content, Mode: modeOf(f.Path)}, true)
		}
	}
	return err
}

// renderConfig fills in the example configuration for a node whose files are in dir.
func (i *Installer) renderConfig(n node, dir string, own tlsDir) (string, error) {
	var nodes strings.Builder
	for _, o := range i.nodes {
		fmt.Fprintf(&nodes, "\n  - id: %q\n    raft: %q\n    api: %q", o.name, o.hostPort(portRaft), o.hostPort(portAPI))
	}
	values := map[string]string{
		"node": strconv.Quote(n.name), "nodes": nodes.String(),
		"raft.advertise": strconv.Quote(n.hostPort(portRaft)), "api.advertise": strconv.Quote(n.hostPort(portAPI)),
		"tls.cert": dir + "/" + own.cert(), "tls.key": dir + "/" + own.key(),
		"tls.ca": dir + "/" + own.ca(),
	}
	if i.Join {
		values["nodes"] = "[]"
	}
	if i.Tokens {
		values["authority.cert"] = dir + "/authority/" + certs.CAFile
		values["authority.key"] = dir + "/authority/" + certs.CAKeyFile
	}
	return deploy.Fill(deploy.NodeConfig, values)
}

// writeAdmin writes the first admin's certificate and witnessctl configuration, unless the user already has
// others.
func (i *Installer) writeAdmin(a *authority.Authority) error {
	who := identity.Identity{Kind: identity.User, Name: i.Admin, Role: identity.Admin}
	folder := i.Dir.Path(filepath.Join("users", i.Admin))
	if i.UserTLS != "" {
		if i.mayWriteUserTLS(a, folder) {
			folder = i.UserTLS
		} else {
			i.files = append(i.files, output.InitFile{Path: i.UserTLS, Result: resultKept})
		}
	}
	i.adminTLS = folder
	if err := i.installCertificate(who, certs.UserDays, folder); err != nil || i.UserConfig == "" {
		return err
	}
	return i.writeUserConfig()
}

// AdminTLS returns the directory in which WriteFiles has put the first admin's certificate.
func (i *Installer) AdminTLS() string { return i.adminTLS }

// Endpoints returns the API addresses of the nodes.
func (i *Installer) Endpoints() []string {
	endpoints := make([]string, len(i.nodes))
	for at, n := range i.nodes {
		endpoints[at] = n.hostPort(portAPI)
	}
	return endpoints
}

// writeUserConfig writes the configuration of witnessctl, unless there is one.
func (i *Installer) writeUserConfig() error {
	endpoints := i.Endpoints()
	for at, e := range endpoints {
		endpoints[at] = strconv.Quote(e)
	}
	text := "# The nodes of witness " + i.Witness + ", for witnessctl: see docs/witnessctl.md.\n" +
		"endpoints: [" + strings.Join(endpoints, ", ") + "]\n"
	return i.writeFile(certs.File{Path: i.UserConfig, Content: []byte(text), Mode: 0o644}, false)
}

// mayWriteUserTLS reports whether the user's certificate directory holds nothing but the identity in the directory
// issued, and no CA that would be dropped.
func (i *Installer) mayWriteUserTLS(a *authority.Authority, issued string) bool {
	if raw, err := configfile.ReadRaw(filepath.Join(i.UserTLS, certs.CAFile)); !errors.Is(err, fs.ErrNotExist) {
		theirs, invalid := identity.Certificates(raw)
		ours, _ := identity.Certificates(a.CertPEM())
		if err != nil || invalid != nil || !containsAll(ours, theirs) {
			return false
		}
	}
	for _, name := range []string{certs.CertFile, certs.KeyFile} { // A key belongs to the certificate beside it.
		if theirs, err := configfile.ReadRaw(filepath.Join(i.UserTLS, name)); !errors.Is(err, fs.ErrNotExist) {
			ours, missing := configfile.ReadRaw(filepath.Join(issued, name))
			return err == nil && missing == nil && bytes.Equal(ours, theirs)
		}
	}
	return true
}

// writeFile writes a file and its parent directories. A different existing file is replaced only with overwrite.
func (i *Installer) writeFile(f certs.File, overwrite bool) error {
	have, err := configfile.ReadRaw(f.Path)
	result := resultNew
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read the existing file: %w", err)
	case bytes.Equal(have, f.Content):
		result = resultUnchanged
	case !overwrite:
		result = resultKept
	}
	i.files = append(i.files, output.InitFile{Path: f.Path, Result: result})
	if result != resultNew {
		return nil
	}
	if err := filesys.MkdirAll(filepath.Dir(f.Path)); err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	return certs.ReplaceFiles(f)
}
