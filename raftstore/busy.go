package raftstore

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// On a busy machine everything is late: the leader's heartbeats, their answers, and the look at the clock that finds
// them missing. Another leader would be as late, and every agent had to be heard anew. So both sides are as patient as
// what they have seen of late demands, and as quick as ever on a machine that is not busy.

const (
	// mostPatience is for how long after a node's last answer a leader may take it that the node follows it still, and for
	// how long a follower may wait for a leader. Raft's own measure for the leader, Timing.LeaderLease, must not be
	// longer than the follower's time-out, because raft's reads depend on it. Ours do not (see confirmations): a
	// leader that was replaced meanwhile answers nobody.
	mostPatience = time.Second
	// memory is for how long, at least, the worst of something is remembered.
	memory = 5 * time.Second
)

// worst remembers the longest of some durations of late.
type worst struct {
	now, before time.Duration
	since       time.Time
}

func (w *worst) note(at time.Time, d time.Duration) time.Duration {
	switch age := at.Sub(w.since); {
	case age > 2*memory:
		w.now, w.before, w.since = 0, 0, at
	case age > memory:
		w.now, w.before, w.since = 0, w.now, at
	}
	w.now = max(w.now, d)
	return max(w.now, w.before)
}

// beat sends a heartbeat. Raft goes on at once if the node has answered of late: the answer is noted when it comes.
func (t *transport) beat(
	id raft.ServerID, address raft.ServerAddress,
	request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	answered := make(chan error, 1)
	own := new(raft.AppendEntriesResponse)
	if !t.begin() {
		return raft.ErrTransportShutdown
	}
	go func() {
		defer t.handling.Done()
		answered <- t.exchange(id, address, request, own)
	}()
	late := time.NewTimer(t.timing.LeaderLease / 8)
	defer late.Stop()
	select {
	case err := <-answered:
		*response = *own
		return err
	case <-late.C:
	}
	if now().Sub(t.peers.of(id).heard) < t.trust(id) {
		*response = raft.AppendEntriesResponse{Term: request.Term, Success: true}
		return nil
	}
	err := <-answered
	*response = *own
	return err
}

// trust is for how long after its last answer a node may be silent: four times as long as its answers take these days.
func (t *transport) trust(id raft.ServerID) time.Duration {
	took := t.peers.of(id).took
	return max(2*t.timing.Heartbeat, min(4*max(took.now, took.before), mostPatience))
}

// rhythm is how a follower hears its leader.
type rhythm struct {
	mu   sync.Mutex
	term uint64
	last time.Time
	gaps worst
}

// heard takes note of a heartbeat, and says after how much silence the follower is to look for another leader.
func (r *rhythm) heard(at time.Time, term uint64, timing Timing) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	gap := time.Duration(0)
	if term == r.term { // else a leader was lost, which says nothing about the machine
		gap = at.Sub(r.last)
	}
	r.last, r.term = at, term
	late := r.gaps.note(at, gap) - timing.rest() - timing.Heartbeat/5 // raft adds up to a fifth
	return max(timing.Heartbeat, min(timing.Heartbeat+3*late.Round(timing.Heartbeat/10), mostPatience))
}

// noElectionTimeout keeps a node that is catching up from standing for election. Refusing its requests for votes is not
// enough: while it replays the log of a group that it once founded alone, it would elect itself without a message.
const noElectionTimeout = 10 * 365 * 24 * time.Hour

// bePatient has raft wait so long for a leader, and in elections.
func (t *transport) bePatient(silence time.Duration) {
	r := t.raft.Load()
	if r == nil {
		return
	}
	t.mu.Lock() // a caller that saw an older identity must not be the last to set the timeouts
	defer t.mu.Unlock()
	if t.identity.get().catchingUp() {
		silence = noElectionTimeout
	}
	c := r.ReloadableConfig()
	if c.HeartbeatTimeout == silence {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = silence, max(silence, t.timing.Election)
	_ = r.ReloadConfig(c) // valid, as with the shorter times
}
