package raftstore

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// noElectionTimeout keeps a node that is catching up from standing for election. Refusing its requests for votes is not
// enough: while it replays the log of a group that it once founded alone, it would elect itself without a message.
const noElectionTimeout = 10 * 365 * 24 * time.Hour

// maxBackoffFactor limits the backoff. An election waits for two writes, and each may take up to the stall limit.
const maxBackoffFactor = 8

// electionBackoff lengthens the timeouts while elections fail. An election waits for the candidate's disk and then for
// a voter's. If that outlasts the timeout, every attempt is abandoned just before it succeeds.
//
// It counts the votes that this node has written since it last knew a leader. Pre-votes write nothing, so a node that
// reaches no quorum keeps the configured timeouts. The zero value means no backoff.
type electionBackoff struct {
	term    uint64 // of the last vote
	votedAt time.Time
	current time.Duration // the timeout for the election of that term
	next    time.Duration // the timeout for the following one, should it fail
}

// afterVote returns the backoff after a vote whose write took writeTime.
func (b electionBackoff) afterVote(term uint64, writeTime, configured time.Duration) electionBackoff {
	current := max(b.next, configured)
	next := min(max(2*current, 3*writeTime), maxBackoffFactor*configured)
	return electionBackoff{term: term, votedAt: clock.Now(), current: current, next: next}
}

// expired reports whether another election would have begun by now if a quorum were reachable. Raft waits for up to
// twice the timeout.
func (b electionBackoff) expired() bool { return b.next > 0 && clock.Since(b.votedAt) > 3*b.next }

func (t *transport) currentBackoff() electionBackoff {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backoff
}

// ownVote implements watchedStable.ownVote.
func (t *transport) ownVote() []byte {
	if r := t.raft.Load(); r == nil || r.State() != raft.Candidate {
		return nil
	}
	return t.EncodePeer(t.id, t.LocalAddr())
}

// recordVote implements watchedStable.voted. Raft has started the timer of this election already, so the first
// election keeps its timeout.
func (t *transport) recordVote(term uint64, writeTime time.Duration) {
	t.mu.Lock()
	t.backoff = t.backoff.afterVote(term, writeTime, t.timing.Election)
	t.mu.Unlock()
	t.updateElectionTimeout()
}

// resetBackoff returns to the configured timeouts. A new leader needs them at once, because raft derives the interval
// of its heartbeats from them, and its lease does not grow.
func (t *transport) resetBackoff() {
	t.mu.Lock()
	t.backoff = electionBackoff{}
	t.mu.Unlock()
	t.updateElectionTimeout()
}

// updateElectionTimeout applies the backoff, or noElectionTimeout for as long as the node is catching up.
func (t *transport) updateElectionTimeout() {
	r := t.raft.Load()
	if r == nil {
		return
	}
	t.mu.Lock() // a caller that saw an older identity must not be the last to set the timeouts
	defer t.mu.Unlock()
	c := r.ReloadableConfig()
	c.HeartbeatTimeout = t.timing.Heartbeat
	c.ElectionTimeout = max(t.timing.Election, t.backoff.next)
	switch {
	case t.identity.get().catchingUp():
		c.HeartbeatTimeout = noElectionTimeout
		c.ElectionTimeout = noElectionTimeout
	case t.backoff.current > t.timing.Election:
		c.HeartbeatTimeout = t.backoff.current // or a voter with a fast disk would depose the winner
	}
	_ = r.ReloadConfig(c) // valid, because the configured timeouts were
}

// retryDuringElection repeats a vote request that has timed out, for as long as the election may last. That lengthens
// the RPC timeout with the backoff: the voter answers the repetition as soon as its disk has the vote.
func (t *transport) retryDuringElection(term uint64, send func() error) error {
	for {
		began := clock.Now()
		err := send()
		if err == nil || clock.Since(began) < t.timing.RPC {
			return err
		}
		if b := t.currentBackoff(); b.term != term || clock.Since(b.votedAt) >= 2*b.current {
			return err
		}
	}
}

// handlePreVoteRequest denies a pre-vote for a term whose election is under way with this node's vote. Raft would grant
// it, and the sender would split the vote. On slow disks that is the rule, because the sender's timer expires while
// the candidate writes. The denial ends with the election, because the sender may be the only node that can win.
func (t *transport) handlePreVoteRequest(rpc raft.RPC, term uint64) raft.RPCResponse {
	answer := t.exchange(rpc)
	b := t.currentBackoff()
	response, ok := answer.Response.(*raft.RequestPreVoteResponse)
	if ok && b.term == term && clock.Since(b.votedAt) < b.current {
		response.Granted = false
	}
	return answer
}

// watchLeaderContact has a follower notice a lost leader soon after the heartbeat timeout. Raft itself checks only
// every one to two timeouts, and so can take three: too long for a primary whose lease depends on the next leader.
// It also ends an expired backoff. Runs until the transport is closed.
func (t *transport) watchLeaderContact() {
	timeout := t.timing.Heartbeat
	for wait := timeout; ; {
		select {
		case <-time.After(wait + rand.N(timeout/5)): // simultaneous candidates would split the vote
		case <-t.closing:
			return
		}
		wait = timeout
		if t.currentBackoff().expired() {
			t.resetBackoff()
		}
		if r := t.raft.Load(); r != nil && r.State() == raft.Follower && !r.LastContact().IsZero() {
			if left := timeout - clock.Since(r.LastContact()); left > 0 {
				wait = left
			} else {
				t.checkLeaderContact(r)
			}
		}
	}
}

// checkLeaderContact makes raft run its own check now, which it does whenever its timeout is lowered. Raft still
// decides by its own record of the last contact.
func (t *transport) checkLeaderContact(r *raft.Raft) {
	t.mu.Lock() // see updateElectionTimeout
	defer t.mu.Unlock()
	usual := r.ReloadableConfig()
	raised := usual
	raised.HeartbeatTimeout++
	raised.ElectionTimeout++
	// Both are valid.
	_ = r.ReloadConfig(raised)
	_ = r.ReloadConfig(usual)
}
