package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft waits for the answer to a heartbeat before it sends the next one, and two nodes that ask for each other's vote
// at the same time both lose. Within a site neither costs anything. Between nodes far apart the one costs a round trip
// of answers, the other seconds without a leader.

// maxRepeats is how many heartbeats may be on their way besides the one that raft waits for.
const maxRepeats = 5

// maxConns are kept open to each node: for entries, a heartbeat or a vote at once, and for what is repeated. They are
// made when they are needed.
const maxConns = 4 + maxRepeats

// repeatHeartbeat sends a heartbeat again for questions that arrive while it is on its way: it was begun before them,
// so its answer does not confirm them.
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
			_ = t.sendAppend(id, address, request, new(raft.AppendEntriesResponse)) // noted there; raft has its own
		}()
	}
}

// trackPreVote counts a request for a node's pre-vote until done is called.
func (t *transport) trackPreVote(id raft.ServerID) (done func()) {
	count := func(n int) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.asking[id] += n
	}
	count(1)
	return func() { count(-1) }
}

// breakPreVoteTie refuses a node its pre-vote if this one is asking for that node's, and has the higher name. The other
// grants it, so one of the two stands for election and not both. To refuse a pre-vote is always safe: the node asks
// again.
func (t *transport) breakPreVoteTie(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok {
		return false
	}
	from := raft.ServerID(request.ID)
	t.mu.Lock()
	first := t.asking[from] > 0 && t.id > from
	t.mu.Unlock()
	if first {
		header := raft.RPCHeader{ProtocolVersion: request.ProtocolVersion, ID: []byte(t.id), Addr: []byte(t.LocalAddr())}
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: request.Term}, nil)
	}
	return first
}
