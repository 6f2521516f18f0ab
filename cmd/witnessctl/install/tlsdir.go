package install

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
)

// tlsDir is a subdirectory of nodeConfigDir that holds one identity. If a machine runs a node and an agent, the one
// that was installed first keeps defaultTLS.
type tlsDir string

const (
	defaultTLS tlsDir = "tls"
	nodeTLS    tlsDir = "node-tls"
	agentTLS   tlsDir = "agent-tls" // chosen by witness-agent setup
)

func (d tlsDir) ca() string   { return string(d) + "/" + certs.CAFile }
func (d tlsDir) cert() string { return string(d) + "/" + certs.CertFile }
func (d tlsDir) key() string  { return string(d) + "/" + certs.KeyFile }

// selectTLSDir returns the directory for a node's identity. Without an inspection, the previous choice stands.
func (i *Installer) selectTLSDir(name string) tlsDir {
	m, inspected := i.installed[name]
	switch {
	case !inspected:
		return i.stagedTLSDir(name)
	case m.has(nodeTLS.ca()) || m.has(nodeTLS.cert()) || m.has(nodeTLS.key()):
		return nodeTLS
	case m.has(nodeConfig): // It is kept, and may be all that an interrupted copy has left.
		if hasHash(filepath.Join(i.Dir.NodeDir(name), nodeConfig), m[nodeConfig].hash) {
			return i.stagedTLSDir(name)
		}
	case m.has(defaultTLS.cert()):
		if who, err := identity.Of(m[defaultTLS.cert()].certificates[0]); err == nil && who.Kind == identity.Host {
			return nodeTLS
		}
	}
	return defaultTLS
}

// stagedTLSDir returns the directory that a node's generated files use.
func (i *Installer) stagedTLSDir(name string) tlsDir {
	if _, err := os.Stat(filepath.Join(i.Dir.NodeDir(name), string(nodeTLS))); err == nil {
		return nodeTLS
	}
	return defaultTLS
}

// moveStagedTLS adapts the files of an earlier run to a machine that was reinstalled in the other order. They would
// otherwise overwrite the agent's identity.
func (i *Installer) moveStagedTLS(n node, to tlsDir) error {
	from := i.stagedTLSDir(n.name)
	dir := i.stagingDir(n)
	if from == to {
		return nil
	}
	path := filepath.Join(dir, nodeConfig)
	text, err := configfile.Read(path)
	if err == nil {
		text = bytes.ReplaceAll(text, []byte(nodeConfigDir+"/"+from+"/"), []byte(nodeConfigDir+"/"+to+"/"))
		err = certs.ReplaceFiles(certs.File{Path: path, Content: text, Mode: modeOf(path)})
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = os.Rename(filepath.Join(dir, string(from)), filepath.Join(dir, string(to)))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("move the certificate of node %s to %s: %w", n.name, to, err)
	}
	return nil
}

// configDirMode returns the mode of nodeConfigDir, which root owns and the node reads through its group.
func configDirMode(d tlsDir) fs.FileMode {
	if d == nodeTLS {
		return 0o755 // as the agent's package has made it; a database may read files there
	}
	return 0o750
}
