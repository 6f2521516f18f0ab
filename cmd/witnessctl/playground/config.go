//go:build linux || darwin

package playground

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

const (
	witnessName         = "playground"
	certificateLifetime = 5 * 365 * 24 * time.Hour
	configFile          = "config.yaml"
)

// object is a YAML mapping.
type object = map[string]any

// configure writes the certificates, configurations and scripts of all machines and of the user.
func (p *playground) configure() error {
	ca, err := authority.New(witnessName, clock.Now(), certificateLifetime)
	if err != nil {
		return err
	}
	caKey, err := ca.KeyPEM()
	if err != nil {
		return err
	}
	if err := writeFiles(p.path("ca"), map[string][]byte{"ca.crt": ca.CertPEM(), "ca.key": caKey}); err != nil {
		return err
	}
	for _, n := range p.nodes {
		node := identity.Identity{Kind: identity.Node, Name: n.name}
		err = cmp.Or(err, writeIdentity(ca, n.dir, node, n.service.Addr().String(), "localhost"),
			writeConfig(n.dir, p.nodeConfig(n)))
	}
	for _, h := range p.hosts {
		err = cmp.Or(err, writeIdentity(ca, h.dir, identity.Identity{Kind: identity.Host, Name: h.name}),
			writeConfig(h.dir, p.agentConfig(h)),
			writeScript(h.path("witness-agent"), agentScript, p.program(agentProgram), h.path(configFile)))
	}
	admin := p.path("admin")
	return cmp.Or(err,
		writeIdentity(ca, admin, identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "admin"}),
		writeConfig(admin, object{"endpoints": p.endpoints(), "tls": admin, "timeout": p.scale(requestTimeout).String()}),
		writeScript(p.path(ctlProgram), ctlScript, admin, p.path("admin", configFile), p.program(ctlProgram)))
}

const ctlScript = `#!/bin/sh
unset WITNESS_ENDPOINTS WITNESS_TLS
export XDG_CONFIG_HOME=%s WITNESSCTL_CONFIG=%s
exec %s "$@"
`

// agentScript refuses the other commands, because those such as setup change the real machine. The last --config
// overrides the user's; the first applies if a flag without its value consumes the last.
const agentScript = `#!/bin/sh
case $1 in status | break-glass)
	verb=$1
	shift
	exec %[1]s "$verb" --config %[2]s "$@" --config %[2]s
esac
echo 'a playground host runs only witness-agent status and witness-agent break-glass' >&2
exit 2
`

func (p *playground) endpoints() (addresses []string) {
	for _, n := range p.nodes {
		addresses = append(addresses, n.service.String())
	}
	return addresses
}

func (p *playground) nodeConfig(n *machine) object {
	var nodes []object
	for _, other := range p.nodes {
		nodes = append(nodes, object{"id": other.name, "raft": other.peer, "api": other.service})
	}
	return object{
		"node": n.name, "nodes": nodes, "data_dir": n.path("data"), "tls": tlsConfig(n),
		"raft": object{"listen": n.peer}, "api": object{"listen": n.service}, "http": object{"listen": n.http},
		"authority": object{"cert": p.path("ca", "ca.crt"), "key": p.path("ca", "ca.key")},
	}
}

func (p *playground) agentConfig(h *machine) object {
	return object{
		"host": h.name, "state_dir": h.path("state"), "run_dir": h.path("run"), "tls": tlsConfig(h),
		"witness": object{"endpoints": p.endpoints()},
		"link":    object{"listen": h.peer, "advertise": h.peer}, "http": object{"listen": h.http},
		// At this level an agent removes its nftables table, so the name must not be that of a real agent's.
		"fence":     object{"level": "watchdog", "table": "witness_playground"},
		"instances": []object{{"name": "main", "engine": p.Engine, p.Engine: p.database.config(h)}},
	}
}

func tlsConfig(m *machine) object {
	return object{"cert": m.path("tls.crt"), "key": m.path("tls.key"), "ca": m.path("ca.crt")}
}

// writeIdentity issues a certificate. Standard TLS clients accept a node only at one of its addresses.
func writeIdentity(ca *authority.Authority, dir string, who identity.Identity, addresses ...string) error {
	who.Witness = witnessName
	key, err := authority.NewKey()
	if err != nil {
		return err
	}
	cert, err := ca.SignWithAddresses(key.Public(), who, addresses, clock.Now(), certificateLifetime)
	if err != nil {
		return err
	}
	keyPEM, err := authority.KeyPEM(key)
	if err != nil {
		return err
	}
	return writeFiles(dir, map[string][]byte{"tls.crt": cert, "tls.key": keyPEM, "ca.crt": ca.CertPEM()})
}

func writeConfig(dir string, config object) error {
	text, err := configfile.EncodeYAML(config)
	if err != nil {
		return err
	}
	return writeFiles(dir, map[string][]byte{configFile: []byte(text)})
}

func writeFiles(dir string, files map[string][]byte) error {
	err := os.MkdirAll(dir, 0o700)
	for name, content := range files {
		err = cmp.Or(err, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return err
}

func writeScript(path, format string, words ...string) error {
	var quoted []any
	for _, word := range words {
		quoted = append(quoted, proc.ShellQuote(word))
	}
	return os.WriteFile(path, fmt.Appendf(nil, format, quoted...), 0o700)
}
