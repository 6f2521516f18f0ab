// Package vote is the hosts' half of the witness's vote for corosync clusters; witnessd/cluster is the
// witness's half. An agent sends a [Report] with each heartbeat, the leader returns an [Answer], and the [Voter]
// decides from the answers what corosync-qdevice, the client, is told.
//
// The package is pure. Comments cite the rules of docs/internals/rules.md.
//
// # Design
//
//   - The client connects to the local agent, not to the nodes. It drops its vote when its connection breaks, and never
//     tries the address after one that does not respond.
//   - The agent answers every echo itself, and sends a NACK when its lease expires. If the leader had to confirm each
//     echo, one slow election would break the connection. The price is a longer wait in an automatic handover (rule
//     C5).
//   - A ring of both nodes gets no ACK, because it is quorate anyway. If the ring broke first, corosync would apply the
//     ACK in the next ring, and the loser of the split would be quorate until the client's next poll.
//   - Only ffsplit is offered. With lms, a client keeps its vote over a broken connection, so the vote would be no
//     lease.
package vote

import "fmt"

// Limits of a report.
const (
	MaxNodes            = 384
	MaxNameBytes        = 256
	MaxJoinRequestBytes = 64
)

// Ring identifies a corosync membership. On each node, Number rises with every change.
type Ring struct {
	Node   uint32 // the ring's representative
	Number uint64
}

// String returns the ring as corosync prints it.
func (r Ring) String() string { return fmt.Sprintf("%x.%x", r.Node, r.Number) }

// Vote is the state of the witness's vote on one cluster node.
type Vote int

// The votes.
const (
	Unchanged Vote = iota // only in an answer: no news, and no lease
	Wait                  // undecided: corosync keeps its former quorum state
	Yes                   // ACK
	No                    // NACK
)

// Heuristics is the result of the client's own health checks. A higher value wins.
type Heuristics int

// The results.
const (
	HeuristicsFail Heuristics = iota - 1
	HeuristicsNone
	HeuristicsPass
)

// Client is the state of corosync-qdevice's connection to its agent.
type Client int

// The states.
const (
	ClientDown    Client = iota
	ClientStalled        // connected, but its echo request is overdue
	ClientUp
)

// View is what the client has reported about its node.
type View struct {
	ClusterName string // corosync's name, which need not be unique
	NodeID      uint32
	Timeout     Timeout
	Preferred   uint32 // the node id that the tie breaker selects
	Configured  int    // the number of nodes in corosync.conf
	Ring        Ring
	Members     []uint32 // the node ids in Ring; read-only
	Heuristics  Heuristics
	Quorate     bool
}

// Release names all leases that one leader has granted to a node so far. The leader sends it with a No, and the agent
// returns it once none of them can take effect any more (rule C3).
type Release struct{ Term, Grants uint64 }

// Report is an agent's report on its cluster node.
type Report struct {
	View      // the last one known; it has no ring while the client is down
	Client    Client
	Vote      Vote   // what the client was told for its ring
	Confirmed bool   // corosync has received Vote
	Permanent bool   // Vote is a Yes that needs no lease
	Revision  uint64 // of the latest answer (rule C2)
	Release   Release
}

// Answer is the leader's answer to a report. Wait and Yes carry a lease of [Timeout.Lease].
type Answer struct {
	Revision uint64
	Ring     Ring // the vote is for this ring only (rule C1)
	Vote     Vote
	Timeout  Timeout
	// Permanent makes a Yes outlast its lease for as long as the node stays alone (rule C4).
	Permanent bool
	Release   Release // set with No
}
