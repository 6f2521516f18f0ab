package lab

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/identity"
)

func (f *Fleet) logLevel() string {
	if f.opts.Verbose {
		return "debug"
	}
	return "info"
}

// nodeConfig returns the configuration file of a node.
func (f *Fleet) nodeConfig(n *Node) (string, error) {
	var b strings.Builder
	tls, err := f.TLS(identity.Node, n.ID)
	if err != nil {
		return "", err
	}
	b.WriteString(tls)
	cert, key := f.certs.caFiles()
	fmt.Fprintf(&b, "authority: {cert: %q, key: %q}\n", cert, key)
	fmt.Fprintf(&b, "node: %s\ndata_dir: %s\n", n.ID, filepath.Join(n.dir, "data"))
	if f.opts.NodeSites != nil {
		fmt.Fprintf(&b, "place: {site: %s}\n", f.opts.NodeSites[slices.Index(f.Nodes, n)])
	}
	fmt.Fprintf(&b, "raft: {listen: %q, profile: %s}\n", n.Raft, cmp.Or(f.opts.RaftProfile, "local"))
	fmt.Fprintf(&b, "api: {listen: %q}\nhttp: {listen: %q}\n", n.API, n.HTTP)
	fmt.Fprintf(&b, "log: {level: %s}\nnodes:\n", f.logLevel())
	for _, other := range f.Nodes {
		fmt.Fprintf(&b, "  - {id: %s, raft: %q, api: %q}\n", other.ID, f.advertise(other.ID, other.Raft),
			f.advertise(other.ID, other.API))
	}
	return b.String(), nil
}

// agentConfig returns the configuration file of a host's agent.
func (f *Fleet) agentConfig(h *Host, name string) (string, error) {
	var b strings.Builder
	tls, err := f.TLS(identity.Host, name)
	if err != nil {
		return "", err
	}
	b.WriteString(tls)
	fmt.Fprintf(&b, "host: %s\nstate_dir: %s\nrun_dir: %s\n", name, h.stateDir(), filepath.Join(h.dir, "run"))
	if h.Made.Site != "" {
		fmt.Fprintf(&b, "place: {site: %s}\n", h.Made.Site)
	}
	var endpoints []string
	for _, n := range f.Nodes {
		endpoints = append(endpoints, f.advertise(n.ID, n.API))
	}
	fmt.Fprintf(&b, "witness:\n  endpoints: [%s]\n", strings.Join(endpoints, ", "))
	fmt.Fprintf(&b, "link: {listen: %q, advertise: %q}\nhttp: {listen: %q}\n", h.Link, f.advertise(h.Name, h.Link), h.HTTP)
	fmt.Fprintf(&b, "log: {level: %s}\n", f.logLevel())
	if h.space != nil {
		fmt.Fprintf(&b, "fence: {level: %s, table: witness_agent}\n", h.FenceLevel)
	} else {
		// All hosts share the machine's own address, and must not touch the table of a real agent on it.
		fmt.Fprintf(&b, "fence: {level: watchdog, table: fleet_%d}\n", os.Getpid())
	}
	fmt.Fprintf(&b, "instances:\n  - name: db\n%s", h.engine.configSection())
	if h.Gate != "" {
		exclusive := ""
		if f.opts.exclusiveGates() {
			exclusive = ", exclusive: true"
		}
		fmt.Fprintf(&b, "    gate: {listen: %q%s}\n", h.Gate, exclusive)
	}
	if f.opts.Address {
		fmt.Fprintf(&b, "    vip: {addresses: [%s]}\n", VirtualAddress)
	}
	if f.opts.Bouncer {
		b.WriteString(f.bouncerSection())
	}
	return b.String(), nil
}
