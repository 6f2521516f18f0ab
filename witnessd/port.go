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
	// shakeTime bounds a handshake between nodes. A node that is slower would lose elections too.
	shakeTime = 2 * time.Second
	// chance is many times what a handshake between nodes takes, and a small part of an election.
	chance      = 50 * time.Millisecond
	shakesOfOne = 32 // handshakes under way from one address
	shakesOfAll = 256
	// connsOfOne bounds the connections with one node's certificate. The log keeps up to nine to each other node, and for
	// a moment a few more.
	connsOfOne = 32
)

// turnedRaft is why somebody was turned away at the port between nodes, in a metric.
const turnedRaft = "raft"

// port makes the connections between nodes mutual TLS: both sides are nodes of this witness, and the one that
// was dialed is the one that lives at the address, if that is known.
//
// The log gives a quarter of a megabyte to each connection that it accepts, before it has read a byte. So it is given
// the connections of nodes only.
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
