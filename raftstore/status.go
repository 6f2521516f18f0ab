package raftstore

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Role is a node's Raft role.
type Role string

// The roles of a node.
const (
	Follower  Role = "follower"
	Candidate Role = "candidate"
	Leader    Role = "leader"
	Stopped   Role = "stopped"
)

// Status is one node's view of the group, for display. It may be stale.
type Status struct {
	ID        string
	Role      Role
	Term      uint64
	Leader    string // empty if this node knows of none
	Committed uint64
	Applied   uint64 // the last entry in the machine's state; barriers and the like do not count
	Last      uint64 // the last entry in this node's log

	// LastContact is when a follower last received a message from its leader, on this node's clock. It is zero on
	// a leader and before the first message.
	LastContact time.Time

	Peers []Peer

	// Group is the identity of the group that the directory belongs to; empty: it has none yet.
	Group string
	// Empty and CatchingUp are the two steps before a node that started without state may vote.
	Empty, CatchingUp bool
}

// Peer is the replication status of another node. Only a leader tracks it.
type Peer struct {
	Server
	Heard time.Time // when it last answered, on this node's clock; zero if never, or if this node never led
	Match uint64    // the last entry that its log is known to share with the leader's
}

// State returns this node's current role.
func (s *Store) State() Role {
	switch s.raft.State() {
	case raft.Leader:
		return Leader
	case raft.Candidate:
		return Candidate
	case raft.Shutdown:
		return Stopped
	default:
		return Follower
	}
}

// CurrentTerm returns the newest term that this node knows of.
func (s *Store) CurrentTerm() uint64 { return s.raft.CurrentTerm() }

// Leader returns the leader as known to this node. A partitioned follower may briefly return a former leader.
func (s *Store) Leader() (Server, bool) {
	if s.identity.get().catchingUp() && clock.Since(s.raft.LastContact()) > s.timing.RPC {
		return Server{}, false // raft forgets a leader at its election timeout, and this node has none
	}
	address, id := s.raft.LeaderWithID()
	return Server{ID: string(id), Address: string(address)}, id != ""
}

// LeaderChanged returns a channel that is closed when the result of Leader changes. Call it before Leader.
func (s *Store) LeaderChanged() <-chan struct{} { return s.leaders.nextSignal() }

// LastCommitted returns the index of the machine's last committed entry, which Status.Applied reaches when the node has
// caught up. Status.Committed also counts raft's own entries, which are never applied.
func (s *Store) LastCommitted() (uint64, error) { return s.lastMachineIndex(s.raft.CommitIndex()) }

// Busy reports whether raft's main goroutine is at work that should end within seconds. Heartbeats are sent and
// answered without that goroutine, so they do not show that it is stuck. Installing a snapshot may take any time, and
// does not count.
func (s *Store) Busy() bool {
	select {
	case s.network.requests <- raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}: // refused without effect or log line
		return false
	default:
		return !s.network.installing.Load()
	}
}

// Status returns this node's view of the group.
func (s *Store) Status() Status {
	leader, _ := s.Leader()
	st := Status{
		ID:        string(s.id),
		Role:      s.State(),
		Term:      s.raft.CurrentTerm(),
		Leader:    leader.ID,
		Committed: s.raft.CommitIndex(),
		Applied:   s.fsm.applied.Load(),
		Last:      s.raft.LastIndex(),
	}
	id := s.identity.get()
	st.Group, st.Empty, st.CatchingUp = id.Group, id.Empty, id.catchingUp()
	if st.Role != Leader {
		st.LastContact = s.raft.LastContact()
	}
	for _, m := range s.latestConfiguration().Servers {
		if m.ID == s.id {
			continue
		}
		st.Peers = append(st.Peers, Peer{
			Server: fromRaft(m),
			Heard:  s.peers.lastContact(m.ID).answeredAt,
			Match:  s.confirm.acceptanceOf(m.ID, st.Term).match,
		})
	}
	return st
}
