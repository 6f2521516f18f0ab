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
	"github.com/witnessd/witnessd/internal/identity"
)

// fillExample is deploy.Fill, and keeps the agent's identity apart from that of a node.
func (s *setup) fillExample(example string, values map[string]string) (string, error) {
	if !s.sharedDir.NeedsAgentTLS() {
		return deploy.Fill(example, values)
	}
	if !strings.Contains(example, "\ntls:") { // The shorter examples rely on the defaults.
		example = strings.Replace(example, "\nlink:", "\ntls:\n  cert:\n  key:\n  ca:\nlink:", 1)
	}
	files := s.sharedDir.AgentTLS()
	for key, path := range map[string]string{"tls.cert": files.Cert, "tls.key": files.Key, "tls.ca": files.CA} {
		values[key] = strconv.Quote(path)
	}
	return deploy.Fill(example, values)
}

// checkIdentity fails if the configuration names an existing certificate that the agent could not use. It comes before
// the first change.
func (s *setup) checkIdentity(c config.Config) error {
	who, err := ReadIdentity(c.TLS.Cert)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("nothing was changed: %w; run this command as root", err)
	case err == nil && who.Kind == identity.Node:
		return fmt.Errorf("nothing was changed: %s belongs to the witness node %s, and the agent needs its own "+
			"certificate. Leave that file in place, point tls.cert, tls.key and tls.ca in %s to %s, and repeat this command",
			c.TLS.Cert, who.Name, s.path, filepath.Dir(s.sharedDir.AgentTLS().Cert))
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

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
