package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/textfile"
	"github.com/witnessd/witnessd/proto/identity"
)

// The neighbors of the default TLS directory on a machine that also runs a witness node. The program that was installed
// first keeps the default; witnessctl witness init follows the same rule.
const (
	agentTLSDir = "agent-tls"
	nodeConfig  = "witnessd.yaml"
)

// sharedDir returns the directory in which node and agent keep their files, normally /etc/witnessd.
func (s *setup) sharedDir() string { return filepath.Dir(filepath.Dir(s.defaultCert)) }

func (s *setup) hasNode() bool { return exists(filepath.Join(s.sharedDir(), nodeConfig)) }

// needsOwnTLSDir reports whether a new configuration must use agentTLSDir.
func (s *setup) needsOwnTLSDir() bool {
	if exists(filepath.Join(s.sharedDir(), agentTLSDir, "tls.crt")) {
		return true
	}
	if who, err := readIdentity(s.defaultCert); err == nil {
		return who.Kind == identity.Node
	}
	return s.hasNode()
}

// fillExample is deploy.Fill, and keeps the agent's identity apart from that of a node.
func (s *setup) fillExample(example string, values map[string]string) (string, error) {
	if !s.needsOwnTLSDir() {
		return deploy.Fill(example, values)
	}
	if !strings.Contains(example, "\ntls:") { // The shorter examples rely on the defaults.
		example = strings.Replace(example, "\nlink:", "\ntls:\n  cert:\n  key:\n  ca:\nlink:", 1)
	}
	for key, file := range map[string]string{"tls.cert": "tls.crt", "tls.key": "tls.key", "tls.ca": "ca.crt"} {
		values[key] = strconv.Quote(filepath.Join(s.sharedDir(), agentTLSDir, file))
	}
	return deploy.Fill(example, values)
}

// checkIdentity fails if the configuration names an existing certificate that the agent could not use. It comes before
// the first change.
func (s *setup) checkIdentity(c config.Config) error {
	who, err := readIdentity(c.TLS.Cert)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("nothing was changed: %w; run this command as root", err)
	case err == nil && who.Kind == identity.Node:
		return fmt.Errorf("nothing was changed: %s belongs to the witness node %s, and the agent needs its own "+
			"certificate. Leave that file in place, point tls.cert, tls.key and tls.ca in %s to %s, and repeat this command",
			c.TLS.Cert, who.Name, s.path, filepath.Join(s.sharedDir(), agentTLSDir))
	}
	keeper, err := identity.Open(c.TLS, identity.Host, nil)
	if err == nil {
		err = errors.Join(c.CheckCertificateHost(keeper), keeper.OutOfDate())
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: %w. Correct that, or move %s and %s away and repeat this command with "+
			"a new token", err, c.TLS.Cert, c.TLS.Key)
	}
	return nil
}

// readIdentity returns to whom a certificate was issued.
func readIdentity(path string) (identity.Identity, error) {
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

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
