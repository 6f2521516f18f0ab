package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/cmd/witness-agent/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Enroll joins a node that need not have a configuration or a certificate yet. path is the agent's configuration.
func Enroll(ctx context.Context, out io.Writer, path string, token corosync.Token, o Options) error {
	parsed, err := identity.ParseToken(token.Token)
	if err != nil {
		return err
	}
	dir := setup.DefaultSharedDir()
	plan, err := planConfig(path, renderConfig(token, dir))
	if err != nil {
		return cmdline.WrapUsage(err)
	}
	if plan.config.Host != token.Host {
		return cmdline.WrapUsage(fmt.Errorf("the token is for host %s, but %s has host: %s; create a token for that name",
			token.Host, path, plan.config.Host))
	}
	n := newNode(plan.config, printTo(out))
	return n.join(ctx, o, func(ctx context.Context) error {
		if err := dir.Reclaim(o.DryRun, n.printf); err != nil {
			return err
		}
		// In this order, a wrong address or token leaves no configuration behind.
		if err := n.obtainCertificate(ctx, parsed); err != nil {
			return err
		}
		return n.saveConfig(plan)
	})
}

func (n *node) obtainCertificate(ctx context.Context, token identity.Token) error {
	files := n.config.TLS
	if filesys.MayExist(files.Cert) {
		if err := n.checkCertificate(); err != nil {
			return err
		}
		if !certificate.TrustsIssuer(n.config, token) {
			return fmt.Errorf("this host is enrolled with another witness: %s lacks the CA that the token names", files.CA)
		}
		n.printf("certificate: keeping the existing %s; token %s was not needed", files.Cert, token.ID)
		return nil
	}
	if filesys.MayExist(files.Key) { // from an interrupted enrollment
		if err := os.Rename(files.Key, files.Key+".unused"); err != nil {
			return err
		}
		n.printf("certificate: moved a key without a certificate to %s.unused", files.Key)
	}
	who, err := certificate.Enroll(ctx, n.config, token.String())
	if err == nil {
		n.printf("certificate: enrolled as %s", who.URI())
	}
	return err
}

func (n *node) checkCertificate() error {
	keeper, err := identity.Open(n.config.TLS, identity.Host, nil)
	if err != nil {
		return fmt.Errorf("this host has no usable certificate (%w); see witness-agent enroll --help", err)
	}
	return n.config.CheckCertificateHost(keeper)
}

// configPlan is the agent's configuration with a cluster section, which may not be saved yet.
type configPlan struct {
	config        config.Config
	before, after string // the file's content
}

func renderConfig(token corosync.Token, dir setup.SharedDir) string {
	var endpoints []string
	for _, endpoint := range token.Endpoints {
		endpoints = append(endpoints, strconv.Quote(endpoint))
	}
	text := fmt.Sprintf("# \"witness-agent config example\" explains every key.\nhost: %q\nwitness:\n  endpoints: [%s]\n",
		token.Host, strings.Join(endpoints, ", "))
	if dir.NeedsAgentTLS() {
		files := dir.AgentTLS()
		text += fmt.Sprintf("tls:\n  cert: %q\n  key: %q\n  ca: %q\n", files.Cert, files.Key, files.CA)
	}
	return text
}

// planConfig appends a cluster section to a configuration that has none. initial, if set, stands in for a missing file.
func planConfig(path, initial string) (configPlan, error) {
	raw, err := configfile.ReadRaw(path)
	p := configPlan{before: string(raw), after: string(raw)}
	if errors.Is(err, fs.ErrNotExist) && initial != "" {
		raw = []byte(initial)
		err = nil
	}
	if err != nil {
		return p, fmt.Errorf("read configuration: %w", err)
	}
	var original error
	p.config, original = config.Parse(raw)
	if original != nil || p.config.Cluster == nil {
		defaults := config.DefaultCluster()
		p.after = fmt.Sprintf("%s\n# The agent is the quorum device of this corosync node.\ncluster:\n  listen: %q\n"+
			"  corosync_conf: %q\n", configfile.Decode(raw), defaults.Listen, defaults.CorosyncConf)
		p.config, err = config.Parse([]byte(p.after))
	}
	switch {
	case p.config.Cluster != nil:
		p.config.File = path
		return p, nil
	case p.before == "":
		return p, fmt.Errorf("cannot create configuration %s: %w", path, err)
	case original != nil:
		return p, fmt.Errorf("configuration %s: %w", path, original)
	}
	return p, fmt.Errorf("cannot append a section to %s; add \"cluster: {}\" to it, then repeat this command", path)
}

func (n *node) saveConfig(p configPlan) error {
	path := p.config.File
	switch {
	case p.before == p.after:
		n.printf("configuration: keeping the existing %s", path)
	case p.before == "":
		if err := filesys.MakeDir(filepath.Dir(path)); err != nil {
			return err
		}
		if err := filesys.Replace(path, []byte(p.after), true); err != nil {
			return fmt.Errorf("write the configuration: %w", err)
		}
		n.printf("configuration: wrote %s", path)
	default:
		if err := replaceFile(path, p.before, p.after); err != nil {
			return fmt.Errorf("edit %s: %w", path, err)
		}
		n.printf("configuration: added the cluster section to %s", path)
	}
	return nil
}
