// Package shareddir keeps the agent's files apart from those of a witness node on the same machine. The program that
// was installed first keeps the directory tls; witnessctl witness init follows the same rule.
package shareddir

import (
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
)

// Dir is the directory in which node and agent keep their configurations and certificates.
type Dir string

// Default returns the directory of the default configuration, /etc/witnessd on Linux.
func Default() Dir { return Dir(filepath.Dir(filepath.Dir(config.Default().TLS.Cert))) }

// AgentTLS returns the agent's files on a machine where the node came first.
func (d Dir) AgentTLS() identity.Files {
	return identity.Files{
		Cert: d.path("agent-tls/tls.crt"), Key: d.path("agent-tls/tls.key"), CA: d.path("agent-tls/ca.crt"),
	}
}

// NeedsAgentTLS reports whether a new configuration must use [Dir.AgentTLS] instead of the default paths.
func (d Dir) NeedsAgentTLS() bool {
	if _, err := os.Stat(d.AgentTLS().Cert); err == nil {
		return true
	}
	if who, err := ReadIdentity(d.path("tls/tls.crt")); err == nil {
		return who.Kind == identity.Node
	}
	return d.hasNode()
}

func (d Dir) hasNode() bool {
	_, err := os.Stat(d.path("witnessd.yaml"))
	return err == nil
}

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// ReadIdentity returns to whom a certificate was issued.
func ReadIdentity(path string) (identity.Identity, error) {
	raw, err := textfile.Read(path)
	if err != nil {
		return identity.Identity{}, err
	}
	chain, err := identity.Certificates(raw)
	if err != nil {
		return identity.Identity{}, err
	}
	return identity.Of(chain[0])
}
