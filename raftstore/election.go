package raftstore

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/clock"
)

// noElectionTimeout keeps a node that is catching up from standing for election. Refusing its requests for votes is not
// enough: while it replays the log of a group that it once founded alone, it would elect itself without a message.
const noElectionTimeout = 10 * 365 * 24 * time.Hour

// updateElectionTimeout applies noElectionTimeout for as long as the node is catching up.
func (t *transport) updateElectionTimeout() {
	r := t.raft.Load()
	if r == nil {
		return
	}
	t.mu.Lock() // a caller that saw an older identity must not be the last to set the timeouts
	defer t.mu.Unlock()
	timeout := t.timing.Heartbeat
	if t.identity.get().catchingUp() {
		timeout = noElectionTimeout
	}
	c := r.ReloadableConfig()
	if c.HeartbeatTimeout == timeout {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = timeout, max(timeout, t.timing.Election)
	_ = r.ReloadConfig(c) // valid, because the shorter timeouts were
}

// watchLeaderContact has a follower notice a lost leader soon after the heartbeat timeout. Raft itself checks only
// every one to two timeouts, and so can take three: too long for a primary whose lease depends on the next leader.
// Runs until the transport is closed.
func (t *transport) watchLeaderContact() {
	timeout := t.timing.Heartbeat
	for wait := timeout; ; {
		select {
		case <-time.After(wait + rand.N(timeout/5)): // simultaneous candidates would split the vote
		case <-t.closing:
			return
		}
		wait = timeout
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
	_, _ = r.ReloadConfig(raised), r.ReloadConfig(usual) // both are valid
}
