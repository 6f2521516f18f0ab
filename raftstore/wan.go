package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft waits for a heartbeat's response before it sends the next one, and two nodes that request each other's
// vote simultaneously both lose. Neither matters within a site. Over a WAN, the first delays confirmations by a
// round trip, and the second costs seconds without a leader.

// maxRepeats limits the heartbeats in flight in addition to the one that raft waits for.
const maxRepeats = 5

// maxConns is the connection pool size per node: enough for concurrent entries, a heartbeat or vote, and repeated
// heartbeats. Connections are opened on demand.
const maxConns = 4 + maxRepeats

// repeatHeartbeat resends a heartbeat for requests that arrive while it is in flight. The original was sent
// before them, so its response cannot confirm them.
func (t *transport) repeatHeartbeat(
	answered <-chan struct{}, id raft.ServerID, address raft.ServerAddress, request *raft.AppendEntriesRequest,
) {
	ticker := time.NewTicker(t.timing.Repeat)
	defer ticker.Stop()
	sent := t.confirm.sequence.Load()
	for left := maxRepeats; left > 0; {
		select {
		case <-answered:
			return
		case <-ticker.C:
		}
		if t.confirm.marked.Load() <= sent {
			continue
		}
		if !t.beginWork() {
			return
		}
		sent = t.confirm.sequence.Load()
		left--
		go func() {
			defer t.handling.Done()
			// recorded by sendAppend; raft gets its own response.
			_ = t.sendAppend(id, address, request, new(raft.AppendEntriesResponse))
		}()
	}
}

// trackPreVote counts a request for a node's pre-vote until done is called.
func (t *transport) trackPreVote(id raft.ServerID) (done func()) {
	count := func(n int) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.preVotes[id] += n
	}
	count(1)
	return func() { count(-1) }
}

// breakPreVoteTie denies a peer's pre-vote request if this node is requesting that peer's pre-vote and has the
// higher name. The peer grants its own, so only one of the two becomes a candidate. Denying a pre-vote is always
// safe, because the peer retries.
func (t *transport) breakPreVoteTie(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok {
		return false
	}
	from := raft.ServerID(request.ID)
	t.mu.Lock()
	first := t.preVotes[from] > 0 && t.id > from
	t.mu.Unlock()
	if first {
		header := raft.RPCHeader{ProtocolVersion: request.ProtocolVersion, ID: []byte(t.id), Addr: []byte(t.LocalAddr())}
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: request.Term}, nil)
	}
	return first
}
