// Package cluster decides which node of a two-node corosync cluster gets the witness's vote; internal/corosync/vote is
// the hosts' half. Like package pair it is pure: [Record.Apply] executes a committed [Command] on every node, and only
// the leader has a [Watch], which stores reports, answers them and proposes commands.
//
// # Guarantee
//
// The two nodes never count the vote while each is in a ring of its own. That needs unique node ids, and an operator
// who forces the vote only away from a node that is off. [HandoverAuto] also needs clocks as for pairs, and a
// corosync-qdevice that is not frozen and thawed. A copy of the holder is refused while the holder reports; after that
// it looks like a reboot, and with [HandoverManual] both machines then have the vote.
//
// A vote stops no resource. Only the cluster's own fencing does that.
//
// Comments cite the rules of docs/internals/rules.md.
//
// # Design
//
//   - Revisions order the reports, because ring numbers start over when a node is reinstalled (rule C2).
//   - The holder wins a tie, however qdevice is configured. Moving the vote would stop resources.
//   - An administrator names a cluster's hosts. Otherwise any host with a certificate could join and take the vote.
package cluster

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Handover is the policy for a vote whose only holder is lost.
type Handover int

// The policies.
const (
	HandoverManual Handover = iota // the vote stays until the holder rejoins or an operator moves it
	HandoverAuto                   // the vote is a lease, and moves when that has expired
)

// String returns the policy as operators write it.
func (h Handover) String() string {
	if h == HandoverAuto {
		return "auto"
	}
	return "manual"
}

// Node is one node of a cluster.
type Node struct {
	Host pair.HostID // empty: not added yet
	ID   uint32      // corosync's node id; 0 until both nodes have reported the same ring
}

// Record is the replicated state of a cluster.
type Record struct {
	ID       pair.ID
	Name     string
	Labels   []string // read-only
	Handover Handover
	Nodes    [2]Node
	Revision protocol.Revision
	Removed  bool

	// Verified is false while the witness does not know where the vote is: at first, and after a restore (rule C6).
	Verified bool
	Epoch    protocol.Epoch // rises whenever the vote moves
	Since    int64          // when the epoch began, in wall-clock milliseconds
	// Holder is the host that has the vote alone, in Ring and as Incarnation. Empty: the nodes share the vote.
	Holder      pair.HostID
	Incarnation string
	Ring        vote.Ring
	JointRing   uint64       // the number of the last ring that had both nodes
	Timeout     vote.Timeout // the longest for which a lease may be outstanding (rule R12)
	Stranded    bool         // FactNoVote was recorded, and still applies
}

// The events of a cluster.
const (
	FactNodeAdded pair.FactKind = "CLUSTER_NODE_ADDED"
	FactWhole     pair.FactKind = "CLUSTER_WHOLE"
	FactVoteMoved pair.FactKind = "CLUSTER_VOTE_MOVED"
	FactNoVote    pair.FactKind = "CLUSTER_NO_VOTE"
	FactForced    pair.FactKind = "CLUSTER_FORCED"
	FactChanged   pair.FactKind = "CLUSTER_CHANGED"
	FactRemoved   pair.FactKind = "CLUSTER_REMOVED"
)

// The reasons for a refusal, a wait or a No, in addition to those of package pair.
const (
	ReasonUnknownCluster pair.Reason = "UNKNOWN_CLUSTER"
	ReasonInvalidReport  pair.Reason = "INVALID_REPORT"
	ReasonUnverified     pair.Reason = "CLUSTER_UNVERIFIED"
	ReasonVoteHeld       pair.Reason = "VOTE_HELD"
	ReasonClientDown     pair.Reason = "QDEVICE_NOT_CONNECTED"
	ReasonRingBehind     pair.Reason = "RING_BEHIND"
	ReasonMinority       pair.Reason = "MINORITY"
	ReasonOutranked      pair.Reason = "OUTRANKED"
)

// Command replaces a cluster's record. The record is small, so the log carries all of it, and nodes of different
// releases cannot disagree about the result.
type Command struct {
	Next Record // with the revision on which the command was decided; 0 creates the cluster
	Term pair.Term
	At   int64 // wall-clock milliseconds, set by the proposer

	Kind  pair.FactKind // empty: no event
	Host  pair.HostID
	Cause string
	By    string
}

// Apply executes a command that was logged in the given term (rule R6). r is zero for a new cluster.
func (r Record) Apply(c Command, logged pair.Term) (Record, *pair.Refusal) {
	switch {
	case c.Next.Revision != r.Revision:
		return r, refuse(pair.ReasonStaleRevision, "try again", "cluster %s has changed in the meantime", c.Next.Name)
	case c.Term != logged:
		return r, refuse(pair.ReasonStaleTerm, "try again", "decided in term %d, logged in term %d", c.Term, logged)
	}
	next := c.Next
	next.Revision++
	if next.Epoch != r.Epoch || r.Revision == 0 {
		next.Since = c.At
	}
	return next, nil
}

// Restored returns the record for a witness that was restored or recovered into a new generation.
func (r Record) Restored(generation uint64) Record {
	if r.Verified {
		r = r.withHolder("", "", vote.Ring{})
	}
	r.Verified = false
	r.Revision = protocol.NewRevision(generation)
	return r
}

// Index returns the position of a host in Nodes, or -1.
func (r Record) Index(host pair.HostID) int {
	return slices.IndexFunc(r.Nodes[:], func(n Node) bool { return host != "" && n.Host == host })
}

func (r Record) isHolder(i int) bool { return r.Holder != "" && r.Holder == r.Nodes[i].Host }

// withHolder gives the vote to one host, or to both if host is empty.
func (r Record) withHolder(host pair.HostID, incarnation string, ring vote.Ring) Record {
	if !r.Verified || host != r.Holder || incarnation != r.Incarnation {
		r.Epoch++
	}
	r.Verified = true
	r.Holder = host
	r.Incarnation = incarnation
	r.Ring = ring
	r.Stranded = false
	return r
}

// RefuseUnknown returns the refusal for a cluster that does not exist, or that the caller may not see.
func RefuseUnknown(nameOrID string) *pair.Refusal {
	return refuse(ReasonUnknownCluster, "see witnessctl cluster list", "there is no cluster %s", nameOrID)
}

func refuse(reason pair.Reason, do, format string, args ...any) *pair.Refusal {
	return &pair.Refusal{Reason: reason, Detail: fmt.Sprintf(format, args...), Do: do}
}
