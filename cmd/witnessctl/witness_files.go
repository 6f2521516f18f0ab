package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

// installation generates the files of a new witness: a CA directory with one subdirectory per node below etc.
type installation struct {
	*certs
	witness, admin string
	tokens         bool
	nodes          []node

	files []written
}

// written is a file that witness init wrote or found.
type written struct {
	Path string `json:"path"`
	// Result is "new", "unchanged", or "kept" for an existing file that differs from the generated one.
	Result string `json:"result"`
}

const (
	resultNew       = "new"
	resultUnchanged = "unchanged"
	resultKept      = "kept"
)

const (
	// nodeFiles is the configuration directory on a node.
	nodeFiles = "/etc/witnessd"
	// Its entries.
	nodeConfig, nodeTLS, nodeAuthority = "witnessd.yaml", "tls", "authority"
)

// folder returns the directory that is copied to /etc on a node.
func (i *installation) folder(n node) string { return i.nodeFolder(n.name) }

// parts returns the subdirectories of a node's staging directory.
func (i *installation) parts() []string {
	if i.tokens {
		return []string{nodeTLS, nodeAuthority}
	}
	return []string{nodeTLS}
}

// known reports whether a node's configuration existed before this run.
func (i *installation) known(n node) bool {
	return !slices.Contains(i.files, written{filepath.Join(i.folder(n), nodeConfig), resultNew})
}

func (i *installation) write() error {
	a, err := i.authority()
	if err != nil {
		return err
	}
	for _, n := range i.nodes {
		if err := i.writeNode(a, n); err != nil {
			return err
		}
	}
	return i.writeAdmin()
}

// authority returns the CA in the directory, and creates one if there is none.
func (i *installation) authority() (*authority.Authority, error) {
	_, err := os.Stat(i.path(fileAuthority))
	if errors.Is(err, fs.ErrNotExist) {
		if i.witness == "" {
			i.witness = "house"
		}
		a, files, err := i.found(i.witness, authorityFor, nil)
		for _, f := range files {
			i.files = append(i.files, written{f.path, resultNew})
		}
		return a, err
	}
	a, err := i.open()
	if err != nil {
		return nil, err
	}
	if i.witness != "" && i.witness != a.Witness() {
		return nil, &usageError{text: fmt.Sprintf("the CA in %s belongs to witness %s", i.dir, a.Witness()),
			do: "use another --dir for witness " + i.witness}
	}
	i.witness = a.Witness()
	return a, nil
}

// party issues a certificate unless one exists, and copies it with its key and ca.crt to folder.
func (i *installation) party(who identity.Identity, days int, folder string, addresses ...string) error {
	from := i.path(filepath.Join(string(who.Kind)+"s", who.Name))
	for _, name := range []string{fileCert, fileKey} {
		if _, err := os.Stat(filepath.Join(from, name)); errors.Is(err, fs.ErrNotExist) {
			// A certificate whose key was moved away must be reissued too.
			if _, err := i.issue(who, addresses, "", time.Duration(days)*day, true); err != nil {
				return err
			}
			break
		}
	}
	for _, name := range []string{fileCert, fileKey, fileAuthority} {
		raw, err := textfile.ReadRaw(filepath.Join(from, name))
		if err != nil {
			return fmt.Errorf("read a certificate's files: %w", err)
		}
		if err := i.put(file{filepath.Join(folder, name), raw, modeOf(name)}, true); err != nil {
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

func (i *installation) writeNode(a *authority.Authority, n node) error {
	folder := i.folder(n)
	who := identity.Identity{Kind: identity.Node, Name: n.name}
	if err := i.party(who, partyFor, filepath.Join(folder, nodeTLS), n.address); err != nil {
		return err
	}
	if i.tokens {
		key, err := a.KeyPEM()
		if err != nil {
			return err
		}
		for name, raw := range map[string][]byte{fileAuthority: a.CertPEM(), fileAuthorityKey: key} {
			if err := i.put(file{filepath.Join(folder, nodeAuthority, name), raw, modeOf(name)}, true); err != nil {
				return err
			}
		}
	}
	text, err := i.configuration(n)
	if err != nil {
		return err
	}
	return i.put(file{filepath.Join(folder, nodeConfig), []byte(text), 0o644}, false)
}

// configuration fills in the example configuration for a node.
func (i *installation) configuration(n node) (string, error) {
	var nodes strings.Builder
	for _, o := range i.nodes {
		fmt.Fprintf(&nodes, "\n  - id: %q\n    raft: %q\n    api: %q", o.name, o.at(portRaft), o.at(portAPI))
	}
	values := map[string]string{
		"node": strconv.Quote(n.name), "nodes": nodes.String(),
		"raft.advertise": strconv.Quote(n.at(portRaft)), "api.advertise": strconv.Quote(n.at(portAPI)),
	}
	if i.tokens {
		values["authority.cert"] = nodeFiles + "/authority/" + fileAuthority
		values["authority.key"] = nodeFiles + "/authority/" + fileAuthorityKey
	}
	return deploy.Fill(deploy.NodeConfig, values)
}

// writeAdmin writes the first admin's certificate and witnessctl configuration, unless the user already has
// others.
func (i *installation) writeAdmin() error {
	who := identity.Identity{Kind: identity.User, Name: i.admin, Role: identity.Admin}
	folder := i.path(filepath.Join("users", i.admin))
	dir := i.configDir()
	if dir != "" {
		_, err := os.Stat(filepath.Join(dir, tlsName, fileCert))
		own, errOwn := textfile.ReadRaw(filepath.Join(folder, fileCert))
		there, errThere := textfile.ReadRaw(filepath.Join(dir, tlsName, fileCert))
		if errors.Is(err, fs.ErrNotExist) || errOwn == nil && errThere == nil && bytes.Equal(own, there) {
			folder = filepath.Join(dir, tlsName)
		} else {
			i.files = append(i.files, written{filepath.Join(dir, tlsName), resultKept})
		}
	}
	if err := i.party(who, userFor, folder); err != nil || dir == "" {
		return err
	}
	endpoints := make([]string, len(i.nodes))
	for at, n := range i.nodes {
		endpoints[at] = strconv.Quote(n.at(portAPI))
	}
	text := "# The nodes of witness " + i.witness + ", for witnessctl: see docs/witnessctl.md.\n" +
		"endpoints: [" + strings.Join(endpoints, ", ") + "]\n"
	return i.put(file{filepath.Join(dir, configName), []byte(text), 0o644}, false)
}

// put writes a file and its parent directories. A different existing file is replaced only with overwrite.
func (i *installation) put(f file, ours bool) error {
	have, err := textfile.ReadRaw(f.path)
	result := resultNew
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read the existing file: %w", err)
	case bytes.Equal(have, f.raw):
		result = resultUnchanged
	case !ours:
		result = resultKept
	}
	i.files = append(i.files, written{f.path, result})
	if result != resultNew {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	return replace(f)
}
