package agent

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/resolver"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// nameReviewInterval is how soon the name of a new node or partner is resolved, if it is not dialed before.
const nameReviewInterval = time.Second

// openResolver starts the resolver, and returns a context that carries it to the engines, gates and checks. The
// addresses are kept in the state directory, because they are needed most after a power cut.
func (a *Agent) openResolver(ctx context.Context) context.Context {
	a.names = resolver.New(resolver.Options{
		File:         filepath.Join(a.config.StateDir, resolver.FileName),
		ReadOnlyFile: filepath.Join(a.config.RunDir, resolver.FileName),
		Lookup:       a.opts.Lookup, OnChange: func() { a.post(namesChanged{}) },
	})
	// On a network that the caller supplies, names mean nothing to the system's resolver.
	a.prefetches = a.opts.Dial == nil || a.opts.Lookup != nil
	if a.opts.Dial == nil {
		a.opts.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return socket.Dial(resolver.NewContext(ctx, a.names), "tcp", address) // gRPC dials with its own context
		}
	}
	if a.opts.Listen == nil {
		a.opts.Listen = func(address string) (net.Listener, error) {
			return resolver.Listen(a.names, address, func(at string) (net.Listener, error) { return net.Listen("tcp", at) })
		}
	}
	return resolver.NewContext(ctx, a.names)
}

// reviewNames keeps every name resolved that a failover may need, also of nodes and hosts that are not dialed now, and
// records for each instance which of them fail.
func (a *Agent) reviewNames(now lease.Instant) {
	if !a.prefetches || now < a.nextNameReview {
		return
	}
	a.nextNameReview = now.Add(nameReviewInterval)
	nodes := a.names.Failures(a.witness.Endpoints()...)
	for _, i := range a.instances {
		a.names.Addresses(i.config.Spec().ListenHosts...) // a start of the database needs its own names
		a.names.Prefetch(i.config.Listen(), i.engine.Address())
		i.unresolved = describeNameFailures(slices.Concat(nodes, a.names.Failures(i.listPeerAddresses()...)))
	}
}

// listPeerAddresses returns where the agents and databases of the pair's other hosts, and its poolers, are reached.
func (i *instance) listPeerAddresses() []string {
	addresses := slices.Clone(i.poolers)
	if !i.managed {
		return addresses
	}
	addresses = append(addresses, i.state.File.Peer.LinkAddress, i.state.File.Peer.ServiceAddress)
	for _, h := range i.state.File.Hosts.All() {
		if h.Host != i.state.Self {
			addresses = append(addresses, h.LinkAddress, h.ServiceAddress)
		}
	}
	return addresses
}

func describeNameFailures(failures []resolver.Failure) []warning.Finding {
	if len(failures) == 0 {
		return nil
	}
	var texts []string
	for _, f := range failures {
		texts = append(texts, f.String())
	}
	slices.Sort(texts)
	return []warning.Finding{{Warning: warning.NameUnresolved.With("this agent "+strings.Join(slices.Compact(texts), "; "),
		"check this host's name servers and the DNS records; remove a node that is gone from witness.endpoints")}}
}
