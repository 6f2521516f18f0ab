package witnessd

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// nameReviewInterval is how soon the name of a new node is resolved, if it is not dialed before.
const nameReviewInterval = time.Second

// peerNames resolves the names of the other nodes before they are needed. A follower dials no other follower until an
// election, which the loss of a name server may accompany.
type peerNames struct {
	*resolver.Resolver // nil on a network that the caller supplies
	problems           atomic.Pointer[[]protocol.NodeProblem]
}

// openResolver sets the default of o.DialAPI. The caller closes n.names.
func (n *Node) openResolver(o *Options) {
	if o.DialAPI != nil {
		return
	}
	file := ""
	if o.Stores == nil {
		file = filepath.Join(n.config.DataDir, resolver.FileName)
	}
	n.names.Resolver = resolver.New(resolver.Options{File: file})
	o.DialAPI = n.names.DialTCP
	n.problems.add(n.names.listProblems)
}

// listen opens a TCP listener.
func (p *peerNames) listen(address string) (net.Listener, error) {
	return resolver.Listen(p.Resolver, address, func(at string) (net.Listener, error) { return net.Listen("tcp", at) })
}

// listenRaft returns Raft's network.
func (p *peerNames) listenRaft(listen, advertised string) (raftstore.StreamLayer, error) {
	layer, err := resolver.Listen(p.Resolver, listen, func(at string) (raftstore.StreamLayer, error) {
		return raftstore.ListenTCP(at, advertised)
	})
	if err != nil {
		return nil, err
	}
	return resolvingLayer{layer, p.Resolver}, nil
}

// resolvingLayer dials the last known addresses of a node.
type resolvingLayer struct {
	raftstore.StreamLayer
	names *resolver.Resolver
}

func (l resolvingLayer) Dial(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout) //nolint:forbidigo // Raft passes no context.
	defer cancel()
	return l.names.DialTCP(ctx, address)
}

// trackNames keeps the names of all members resolved until ctx ends.
func (n *Node) trackNames(ctx context.Context) {
	for n.names.Resolver != nil {
		n.names.Prefetch(n.config.API.Advertise) // for the console
		n.names.review(n.config.Node, n.store.Servers(), slices.Concat(n.ledger.Nodes(), n.config.configuredNodes()))
		if clock.Sleep(ctx, nameReviewInterval) != nil {
			return
		}
	}
}

// review records which names of the other members fail. A member's API address is that of its first entry in nodes.
func (p *peerNames) review(self string, members []raftstore.Server, nodes []ledger.Node) {
	var problems []protocol.NodeProblem
	for _, m := range members {
		if m.ID == self {
			continue
		}
		addresses := []string{m.Address}
		if i := slices.IndexFunc(nodes, func(n ledger.Node) bool { return n.ID == m.ID }); i >= 0 {
			addresses = append(addresses, nodes[i].APIAddress)
		}
		for _, f := range p.Failures(addresses...) {
			kind := protocol.ProblemKind{Code: "name_lookup_failing"}
			if f.NoAddress {
				kind = protocol.ProblemKind{Code: "peer_unresolved", Unreliable: !m.Nonvoter}
			}
			problems = append(problems, kind.With(f.String(), "check this node's name servers and the DNS record of "+m.ID))
		}
	}
	p.problems.Store(&problems)
}

func (p *peerNames) listProblems() []protocol.NodeProblem {
	if problems := p.problems.Load(); problems != nil {
		return *problems
	}
	return nil
}

// resolveNodes returns a resolver for a command on a stopped node, once every name has been looked up. A running node
// would otherwise seem lost, because a dead name server takes longer than a probe. The saved addresses may be old, so
// they serve only if a lookup fails.
func resolveNodes(ctx context.Context, dataDir string, nodes []ledger.Node) *resolver.Resolver {
	names := resolver.New(resolver.Options{ReadOnlyFile: filepath.Join(dataDir, resolver.FileName)})
	for _, n := range nodes {
		names.Prefetch(n.APIAddress, n.RaftAddress)
	}
	names.AwaitLookups(ctx)
	return names
}
