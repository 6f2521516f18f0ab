package corosynctest

import (
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
)

// This file simulates corosync nodes for the witness's tests.

// Node is a node of a two-node cluster, with the agent's real voter and a corosync that confirms every vote at once.
// It is safe for concurrent use.
type Node struct {
	mu    sync.Mutex
	view  vote.View
	voter vote.Voter
}

func toInstant(t time.Time) vote.Instant { return vote.Instant(t.UnixNano()) }

// NewNode returns node 1 or 2, in a ring with its partner. The tie breaker selects node 1.
func NewNode(id uint32) *Node {
	n := &Node{
		voter: vote.NewVoter(vote.DefaultTimeout, toInstant(time.Now())),
		view: vote.View{
			ClusterName: "corosync", NodeID: id, Timeout: vote.DefaultTimeout, Preferred: 1, Configured: 2, Quorate: true,
		},
	}
	n.EnterRing(10, 1, 2)
	return n
}

// EnterRing changes the node's membership.
func (n *Node) EnterRing(number uint64, members ...uint32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.view.Ring, n.view.Members = vote.Ring{Node: members[0], Number: number}, members
	n.voter.HandleMessage(n.view, toInstant(time.Now()))
}

// Report returns the node's report as of now.
func (n *Node) Report() vote.Report {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := toInstant(time.Now())
	n.voter.HandleMessage(n.view, now)
	if n.voter.Vote != vote.Wait {
		n.voter.HandleConfirmation(n.view.Ring, n.voter.Vote)
	}
	return n.voter.Report(now)
}

// HandleAnswer takes the answer to the report that was sent at the given time.
func (n *Node) HandleAnswer(a vote.Answer, sent time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.voter.HandleAnswer(a, toInstant(sent), toInstant(time.Now()))
}

// HasVote reports whether the node counts the witness's vote now.
func (n *Node) HasVote() bool { return n.Report().Vote == vote.Yes }
