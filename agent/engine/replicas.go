package engine

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// Replicator is an engine that supports replicas and strict pairs. It reports its capacity in State.MaxReplicas.
//
// No replica may acknowledge a commit or delay any call on the primary, whatever state it is in. A replica that has
// not diverged must be able to follow the next primary without a clone.
type Replicator interface {
	// SetTopology is called before the first Observe, before each operation that depends on a change, and with every
	// message from another host. It never blocks.
	SetTopology(Topology)
}

// Topology is a pair's hosts as this host's agent knows them. It is zero for a pair without replicas.
type Topology struct {
	Pair                  string // the pair's ID
	Epoch                 uint64
	Self, Primary, Mirror string
	Hosts                 []Host // all of them, sorted by name; read-only
}

// Host is one host of a [Topology].
type Host struct {
	lease.Peer
	Delay time.Duration // as in Peer
	// Reported is the database's state in the latest message that this host's agent sent in the topology's epoch; nil:
	// none has arrived. A primary exchanges messages with all hosts, and other hosts only with the primary.
	Reported *lease.Observation
}

// Divergence describes commits that only this copy had when it rejoined.
type Divergence struct {
	Commits int64         // excluding the agent's own; negative: unknown
	Bytes   uint64        // of WAL or binlog
	Span    time.Duration // from the first of them to the last
	SavedIn string        // where they are now
	// Unacknowledged is set if it is proved that no client was told of their success.
	Unacknowledged bool
	// Replicated is set if a replica has received all of them, and was merely ahead of the mirror: no loss was accepted.
	Replicated bool
	// CanceledWaits is how many waits for the mirror were canceled, as by a query timeout; negative: unknown.
	CanceledWaits int64
}
