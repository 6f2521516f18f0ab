//go:build linux

package mariadb

import (
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

var _ engine.Replicator = (*Engine)(nil)

// The server reserves nothing for a replica but a connection, so only the witness's own limit applies.
const (
	maxReplicas  = 8
	replicaLimit = "a pair has at most 8 replicas"
)

// SetTopology records the pair's hosts.
func (e *Engine) SetTopology(t engine.Topology) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.topology = t
}

func (e *Engine) currentTopology() engine.Topology {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.topology
}

func (e *Engine) hasReplicas() bool { return len(e.currentTopology().Hosts) > 0 }

// currentMirror returns a primary's mirror, or the zero value while it is unknown. The topology has it before the
// first call of an agent, and before the Promote that follows an exchange.
func (e *Engine) currentMirror() engine.Peer {
	t := e.currentTopology()
	for _, h := range t.Hosts {
		if t.Primary == t.Self && h.Host == t.Mirror {
			return engine.Peer{Pair: t.Pair, Mirror: h.Host + "=" + h.Instance, Host: h.Host, Address: h.ServiceAddress}
		}
	}
	return e.currentPeer()
}

// accounts returns the replication accounts, with the present mirror's.
func (e *Engine) accounts() conf.Accounts { return e.accountsFor(e.currentMirror()) }

func (e *Engine) accountsFor(peer engine.Peer) conf.Accounts {
	accounts := conf.Accounts{Shared: e.cfg.ReplicationUser}
	if peer.Mirror != "" {
		accounts.Receiver = peer.Receiver()
	}
	return accounts
}

// wantedRole returns whether this host should replicate as an asynchronous replica, and with which delay.
func (e *Engine) wantedRole() (async bool, delay time.Duration) {
	t := e.currentTopology()
	for _, h := range t.Hosts {
		if h.Host == t.Self && t.Primary != t.Self {
			return t.Mirror != t.Self, h.Delay
		}
	}
	peer := e.currentPeer()
	return peer.Async, peer.Delay
}
