package witnessd

import (
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/admission"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/raftstore"
)

const (
	// shakeTime limits a handshake between nodes. A slower node would also lose elections.
	shakeTime = 2 * time.Second
	// chance is many times a normal handshake between nodes, and a small part of an election.
	chance      = 50 * time.Millisecond
	shakesOfOne = 32
	shakesOfAll = 256
	// connsOfOne limits the connections per node certificate. Raft keeps up to nine to each other node, and
	// briefly a few more.
	connsOfOne = 32
)

// turnedRaft is the reason label for connections rejected on the Raft port.
const turnedRaft = "raft"

// port adds mutual TLS to Raft's connections. Both sides must be nodes of this witness, and a dialed node must be
// the member at that address, if one is known.
//
// Raft allocates 256 KiB for each accepted connection before it reads anything, so only authenticated connections
// are passed on.
type port struct {
	*admission.Listener
	dial     func(address string, timeout time.Duration) (net.Conn, error)
	identity *identity.Keeper
	nodeAt   func(address string) string // empty: not known
}

func newPort(l raftstore.StreamLayer, n *Node, turned func(string)) *port {
	return &port{dial: l.Dial, identity: n.identity, nodeAt: n.nodeAt, Listener: admission.Listen(l, admission.Options{
		Identity: n.identity, Accept: identity.Only(identity.Node), Log: n.log,
		Turned: func(string) { turned(turnedRaft) },
		Limits: admission.Limits{
			Shake: shakeTime, Chance: chance, ShakesOfOne: shakesOfOne, Shakes: shakesOfAll,
			OpenOf: func(identity.Identity) int { return connsOfOne },
		},
	})}
}

// Dial connects to the node at an address.
func (p *port) Dial(address string, timeout time.Duration) (net.Conn, error) {
	raw, err := p.dial(address, timeout)
	if err != nil {
		return nil, err
	}
	accept := identity.Only(identity.Node)
	if name := p.nodeAt(address); name != "" {
		accept = identity.Named(identity.Node, name)
	}
	c, err := p.identity.Client(raw, min(timeout, shakeTime), accept)
	if err != nil {
		return nil, fmt.Errorf("connect to the node at %s: %w", address, err)
	}
	return c, nil
}
