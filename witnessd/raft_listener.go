package witnessd

import (
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/metrics"
)

const (
	// handshakeTimeout limits a handshake between nodes. A slower node would also lose elections.
	handshakeTimeout = 2 * time.Second
	// handshakeEvictionDelay is many times a normal handshake between nodes, and a small part of an election.
	handshakeEvictionDelay  = 50 * time.Millisecond
	maxHandshakesPerAddress = 32
	maxHandshakes           = 256
	// maxConnsPerNode limits the connections per node certificate. Raft keeps up to nine to each other node, and
	// briefly a few more.
	maxConnsPerNode = 32
)

// raftListener adds mutual TLS to Raft's connections. Both sides must be nodes of this witness, and a dialed node must
// be the member at that address, if one is known.
//
// Raft allocates 256 KiB for each accepted connection before it reads anything, so only authenticated connections
// are passed on.
type raftListener struct {
	*connlimit.Listener
	dial     func(address string, timeout time.Duration) (net.Conn, error)
	identity *identity.Keeper
	nodeAt   func(address string) string // empty: not known
}

func newRaftListener(l raftstore.StreamLayer, n *Node, countRejection func(string)) *raftListener {
	authenticated := connlimit.Listen(l, connlimit.Options{
		Identity: n.identity, Accept: identity.Only(identity.Node), Log: n.log,
		Turned: func(string) { countRejection(metrics.RejectedRaft) },
		Limits: connlimit.Limits{
			Shake: handshakeTimeout, Chance: handshakeEvictionDelay,
			ShakesOfOne: maxHandshakesPerAddress, Shakes: maxHandshakes,
			OpenOf: func(identity.Identity) int { return maxConnsPerNode },
		},
	})
	return &raftListener{Listener: authenticated, dial: l.Dial, identity: n.identity, nodeAt: n.nodeAt}
}

// Dial connects to the node at an address.
func (p *raftListener) Dial(address string, timeout time.Duration) (net.Conn, error) {
	raw, err := p.dial(address, timeout)
	if err != nil {
		return nil, err
	}
	accept := identity.Only(identity.Node)
	if name := p.nodeAt(address); name != "" {
		accept = identity.Named(identity.Node, name)
	}
	c, err := p.identity.Client(raw, min(timeout, handshakeTimeout), accept)
	if err != nil {
		return nil, fmt.Errorf("connect to the node at %s: %w", address, err)
	}
	return c, nil
}
