package raftstore

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A leader that was paused, or whose messages are delayed, may not know that it was deposed. Any response that
// relies on its leadership must therefore wait until a quorum has accepted it again, through messages sent after
// the request arrived.
//
// Marks and sends take their numbers from one sequence. A mark is taken when a request arrives, and each
// AppendEntries takes a number before it is sent. For each peer, the highest accepted send number is recorded. A
// request is answered once a quorum has accepted a send with a number above its mark.
//
// Regular heartbeats are sufficient. While a caller waits, they are sent every tenth to fifth of
// Timing.Heartbeat, and each confirms all requests of that interval. Nothing here waits for a disk.
//
// raft.VerifyLeader is not sufficient in v1.8.0: it counts responses to messages sent before the call, and
// responses of nonvoters.
type confirmations struct {
	sequence atomic.Uint64 // the last number assigned to a mark or a send
	marked   atomic.Uint64 // the last number assigned to a mark

	mu    sync.Mutex
	term  uint64                       // the newest term in which a send was accepted
	peers map[raft.ServerID]acceptance // in that term; empty for a new one, so no answer outlives its term

	changed     broadcast
	waiterAdded broadcast // signals a new waiter for changed
}

// acceptance records what a peer has accepted in the current term.
type acceptance struct {
	send  uint64 // the highest number of a send
	match uint64 // the highest index that the peer's log is known to share with ours
}

func (c *confirmations) nextNumber() uint64 { return c.sequence.Add(1) }

// recordAcceptance records that peer accepted the numbered send as coming from the leader of term. It is called
// on raft's replication goroutines.
func (c *confirmations) recordAcceptance(peer raft.ServerID, term, number, match uint64) {
	c.mu.Lock()
	if term > c.term {
		c.term = term
		c.peers = make(map[raft.ServerID]acceptance)
	}
	if term == c.term {
		a := c.peers[peer]
		c.peers[peer] = acceptance{send: max(a.send, number), match: max(a.match, match)}
	}
	c.mu.Unlock()
	c.changed.wakeAll()
}

// nextChange returns a channel that is closed by the next change.
func (c *confirmations) nextChange() <-chan struct{} {
	changed := c.changed.nextSignal()
	c.waiterAdded.wakeAll()
	return changed
}

// nextWaiter returns a channel that is closed once a caller waits for a change.
func (c *confirmations) nextWaiter() <-chan struct{} {
	asked := c.waiterAdded.nextSignal() // before the check, so that no waiter is missed
	if c.changed.hasWaiters() {
		c.waiterAdded.wakeAll()
	}
	return asked
}

func (c *confirmations) acceptanceOf(peer raft.ServerID, term uint64) acceptance {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		return acceptance{}
	}
	return c.peers[peer]
}

// quorumNumber returns the highest number n such that a quorum of the voters accepted, in term, a send numbered n
// or higher. If this node is a voter, it counts as having accepted every number so far.
func (c *confirmations) quorumNumber(servers []raft.Server, self raft.ServerID, term uint64) uint64 {
	upToNow := c.sequence.Load()
	var highest []uint64
	for _, s := range servers {
		switch {
		case s.Suffrage != raft.Voter:
		case s.ID == self:
			highest = append(highest, upToNow)
		default:
			highest = append(highest, c.acceptanceOf(s.ID, term).send)
		}
	}
	if len(highest) == 0 {
		return 0
	}
	slices.Sort(highest)
	return highest[(len(highest)-1)/2] // this number and the higher ones form a quorum
}

// Mark returns a number for a request that has just arrived. Every send to a peer that starts after this call has
// a higher number, and every earlier send has a lower one.
func (s *Store) Mark() uint64 {
	mark := s.confirm.nextNumber()
	s.confirm.marked.Store(mark)
	return mark
}

// Confirmed returns the highest mark whose requests may be answered: a quorum of the voters has accepted this
// node as the leader of term through a message sent after the mark. leading is false until a barrier of the term
// is applied, and permanently false once this node stops leading that term.
//
// The result applies to marks taken before the call. It may be cached and compared with them later, because it
// states a fact about the past.
func (s *Store) Confirmed(term uint64) (mark uint64, leading bool) {
	if s.leadingTerm() != term {
		return 0, false
	}
	mark = s.confirm.quorumNumber(s.latestConfiguration().Servers, s.id, term)
	// This node counts toward the quorum only if it still leads after the peers were counted. Read the state
	// before the term: terms only rise, so if the term is unchanged afterwards, the state belonged to this term.
	if s.raft.State() != raft.Leader || s.raft.CurrentTerm() != term {
		return 0, false
	}
	return mark, true
}

// ConfirmChanged returns a channel that is closed when the result of Confirmed may have changed. Call it before
// Confirmed, or a change in between is missed. All waiters share one channel.
func (s *Store) ConfirmChanged() <-chan struct{} { return s.confirm.nextChange() }

// Hurry sends messages to all peers now instead of with the next heartbeat. Raft's own result is ignored, see
// confirmations.
func (s *Store) Hurry() { go s.raft.VerifyLeader() }

// WaitConfirmed waits until mark is confirmed in term. It returns ErrNotLeader as soon as it cannot be.
func (s *Store) WaitConfirmed(ctx context.Context, term, mark uint64) error {
	for {
		changed := s.ConfirmChanged()
		confirmed, leading := s.Confirmed(term)
		if !leading {
			return ErrNotLeader
		}
		if confirmed >= mark {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.closing:
			return ErrClosed
		}
	}
}
