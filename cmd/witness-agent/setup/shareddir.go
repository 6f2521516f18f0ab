package setup

import (
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
)

// This file keeps the agent's files apart from those of a witness node on the same machine. The program that
// was installed first keeps the directory tls; witnessctl witness init follows the same rule.

// SharedDir is the directory in which node and agent keep their configurations and certificates.
type SharedDir string

// DefaultSharedDir returns the directory of the default configuration, /etc/witnessd on Linux.
func DefaultSharedDir() SharedDir {
	return SharedDir(filepath.Dir(filepath.Dir(config.Default().TLS.Cert)))
}

// AgentTLS returns the agent's files on a machine where the node came first.
func (d SharedDir) AgentTLS() identity.Files {
	return identity.Files{
		Cert: d.path("agent-tls/tls.crt"), Key: d.path("agent-tls/tls.key"), CA: d.path("agent-tls/ca.crt"),
	}
}

// NeedsAgentTLS reports whether a new configuration must use [SharedDir.AgentTLS] instead of the default paths.
func (d SharedDir) NeedsAgentTLS() bool {
	if _, err := os.Stat(d.AgentTLS().Cert); err == nil {
		return true
	}
	if who, err := ReadIdentity(d.path("tls/tls.crt")); err == nil {
		return who.Kind == identity.Node
	}
	return d.hasNode()
}

func (d SharedDir) hasNode() bool {
	_, err := os.Stat(d.path("witnessd.yaml"))
	return err == nil
}

func (d SharedDir) path(name string) string { return filepath.Join(string(d), name) }

// ReadIdentity returns to whom a certificate was issued.
func ReadIdentity(path string) (identity.Identity, error) {
	raw, err := configfile.Read(path)
	if err != nil {
		return identity.Identity{}, err
	}
	chain, err := identity.Certificates(raw)
	if err != nil {
		return identity.Identity{}, err
	}
	return identity.Of(chain[0])
}
