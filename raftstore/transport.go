package raftstore

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// transport extends raft's network transport. It numbers sends for confirmations, verifies which node responded,
// keeps heartbeats from racing with elections, slows idle heartbeats, labels requests with their group
// (label.go), and supports high-latency links (wan.go).
type transport struct {
	*raft.NetworkTransport
	id      raft.ServerID
	confirm *confirmations
	peers   *contacts
	timing  Timing

	identity *identityStore
	stable   *watchedStable
	commits  *commitGuard
	admitted admissions
	claimed  atomic.Bool                     // an existing group has called this node while it was empty
	links    atomic.Pointer[map[string]link] // see checkLinks

	// Raft reads its requests from here: those from the network, and the heartbeats that SetHeartbeatHandler
	// forwards.
	requests chan raft.RPC
	turn     chan struct{}             // a lock, held while raft handles a request from requests
	raft     atomic.Pointer[raft.Raft] // set once raft runs

	installing atomic.Bool // raft is receiving or restoring a snapshot

	closing   chan struct{}
	closeOnce sync.Once
	forwarder sync.WaitGroup

	// handling counts probes, and heartbeats being handled or repeated. Raft does not wait for these goroutines,
	// so Close does, to prevent writes to a closed store.
	mu       sync.Mutex
	handling sync.WaitGroup // none is added once closed is set
	closed   bool
	preVotes map[raft.ServerID]int // pre-vote requests in flight, by node
	backoff  electionBackoff
}

func newTransport(
	identity *identityStore, inner *raft.NetworkTransport, confirm *confirmations, peers *contacts, timing Timing,
) *transport {
	t := &transport{
		NetworkTransport: inner,
		id:               raft.ServerID(identity.get().Node),
		identity:         identity,
		confirm:          confirm,
		peers:            peers,
		timing:           timing,
		requests:         make(chan raft.RPC),
		turn:             make(chan struct{}, 1),
		closing:          make(chan struct{}),
		preVotes:         make(map[raft.ServerID]int),
	}
	t.claimed.Store(identity.get().Emptied)
	t.forwarder.Go(t.forwardRequests)
	t.forwarder.Go(t.watchLeaderContact)
	return t
}

// AppendEntries carries heartbeats too; raft calls it concurrently, on the goroutines of each peer.
func (t *transport) AppendEntries(
	id raft.ServerID, address raft.ServerAddress,
	request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(request) {
		t.delayIdleHeartbeat(id)
		if t.timing.Repeat > 0 {
			answered := make(chan struct{})
			defer close(answered)
			go t.repeatHeartbeat(answered, id, address, request)
		}
	}
	return t.sendAppend(id, address, request, response)
}

// sendAppend sends one message and records the response.
func (t *transport) sendAppend(
	id raft.ServerID, address raft.ServerAddress,
	request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	// Raft reuses the response struct. Stale contents must not be mistaken for a response.
	*response = raft.AppendEntriesResponse{}
	// Copied, because raft sends the same heartbeat again, also concurrently.
	request = new(*request)
	request.Leader = t.labelFor(id, request.Term).appendTo(request.Leader) //nolint:staticcheck // see label
	began := clock.Now()
	number := t.confirm.nextNumber()
	err := t.NetworkTransport.AppendEntries(id, address, request, response)
	if err == nil {
		err = checkResponder(id, address, response.RPCHeader)
	}
	t.peers.recordResult(id, began, err)
	if err != nil {
		return err
	}
	if response.Success && response.Term == request.Term {
		match := request.PrevLogEntry
		if n := len(request.Entries); n > 0 {
			match = request.Entries[n-1].Index
		}
		t.confirm.recordAcceptance(id, request.Term, number, match)
	}
	return nil
}

// isHeartbeat reports whether a request carries neither entries nor a commit index.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// delayIdleHeartbeat delays a heartbeat while the peer has answered recently and no confirmation is pending. Raft
// sends one every tenth to fifth of Timing.Heartbeat, a rate that only confirmations need.
func (t *transport) delayIdleHeartbeat(id raft.ServerID) {
	left := t.timing.idleHeartbeatInterval() - clock.Since(t.peers.lastContact(id).sentAt)
	if left <= 0 {
		return
	}
	wanted := t.confirm.nextWaiter()
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-wanted:
	case <-timer.C:
	case <-t.closing:
	}
}

// AppendEntriesPipeline always fails. A pipeline would bypass the numbering of sends, and permanently stops
// replicating to a follower after a transient disk failure (hashicorp/raft issue 612).
func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (t *transport) RequestVote(
	id raft.ServerID, address raft.ServerAddress,
	request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	if !t.identity.get().mayVote() {
		return errNoVote
	}
	if err := t.stable.flushTerm(); err != nil {
		return err
	}
	request = new(*request)
	request.Candidate = t.labelFor(id, request.Term).appendTo(request.Candidate) //nolint:staticcheck // see label
	send := func() error { return t.NetworkTransport.RequestVote(id, address, request, response) }
	if err := t.retryDuringElection(request.Term, send); err != nil {
		return err
	}
	return checkResponder(id, address, response.RPCHeader)
}

func (t *transport) RequestPreVote(
	id raft.ServerID, address raft.ServerAddress,
	request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	if !t.identity.get().mayVote() {
		return errNoVote
	}
	request = new(*request)
	request.Addr = t.labelFor(id, request.Term).appendTo(request.Addr)
	defer t.trackPreVote(id)()
	if err := t.NetworkTransport.RequestPreVote(id, address, request, response); err != nil {
		return err
	}
	return checkResponder(id, address, response.RPCHeader)
}

func (t *transport) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress,
	request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	request = new(*request)
	request.Leader = t.labelFor(id, request.Term).appendTo(request.Leader)
	request.Peers = encodeTermChanges(t.commits.record.Load().TermChanges)
	return t.NetworkTransport.InstallSnapshot(id, address, request, response, data)
}

func (t *transport) TimeoutNow(
	id raft.ServerID, address raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse,
) error {
	request = new(*request)
	request.Addr = t.labelFor(id, 0).appendTo(request.Addr)
	return t.NetworkTransport.TimeoutNow(id, address, request, response)
}

var errWrongNode = errors.New("another node has that address")

// checkResponder rejects a response from the wrong node. Raft counts by the names in its configuration, so with a
// wrong DNS record one node would count twice and form a quorum of two.
func checkResponder(id raft.ServerID, address raft.ServerAddress, header raft.RPCHeader) error {
	if got := raft.ServerID(header.ID); got != id {
		return fmt.Errorf("%s should be node %q but identifies as node %q: %w", address, id, got, errWrongNode)
	}
	return nil
}

// Consumer returns the channel from which raft's main goroutine reads requests.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

func (t *transport) forwardRequests() {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			// A request that waits for raft or for the disk must not hold up a probe on another connection.
			t.forwarder.Go(func() {
				t.receiveRequest(rpc, func(rpc raft.RPC) {
					if !t.breakPreVoteTie(rpc) {
						t.deliverToRaft(rpc)
					}
				})
			})
		case <-t.closing:
			return
		}
	}
}

func (t *transport) deliverToRaft(rpc raft.RPC) { rpc.RespChan <- t.askRaft(rpc) }

// askRaft returns the response of raft's main goroutine. Requests take turns, so that raft handles no other request
// between one request and the steps that precede or follow it here.
func (t *transport) askRaft(rpc raft.RPC) raft.RPCResponse {
	if !t.beginTurn() {
		return raft.RPCResponse{Error: ErrClosed}
	}
	defer t.endTurn()
	switch request := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		return t.handleVoteRequest(rpc, request.Term)
	case *raft.RequestPreVoteRequest:
		return t.handlePreVoteRequest(rpc, request.Term)
	case *raft.AppendEntriesRequest, *raft.InstallSnapshotRequest:
		return t.handleLeaderRequest(rpc)
	default:
		return t.exchange(rpc)
	}
}

// beginTurn returns false if the transport is closed.
func (t *transport) beginTurn() bool {
	select {
	case t.turn <- struct{}{}:
		return true
	case <-t.closing:
		return false
	}
}

func (t *transport) endTurn() { <-t.turn }

// exchange passes a request to raft and waits for the response. The caller holds the turn.
func (t *transport) exchange(rpc raft.RPC) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	select {
	case t.requests <- rpc:
	case <-t.closing:
	}
	select {
	case response := <-responses:
		return response
	case <-t.closing:
		return raft.RPCResponse{Error: ErrClosed}
	}
}

// SetHeartbeatHandler receives raft's fast path, which handles heartbeats on the connection's goroutine so that a
// follower with a slow disk does not lose its leader.
//
// The fast path is safe only if it changes nothing but the last contact time. While it waits for the disk to
// write a term, the main goroutine may write a higher one for an election. The term then decreases, and if the
// node wins that election, it leads another leader's term (raft v1.8.0; TestChaosOfDisks found this within
// seconds).
//
// So the fast path gets only heartbeats of a follower's current term. All others go to the main goroutine, which
// serializes them with elections. watchedStable covers the remaining race: an election that starts between this
// check and raft's.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if !t.beginWork() {
			return
		}
		defer t.handling.Done()
		t.receiveRequest(rpc, func(rpc raft.RPC) {
			if t.changesNothing(rpc) {
				handle(rpc)
			} else {
				t.deliverToRaft(rpc)
			}
		})
	})
}

func (t *transport) changesNothing(heartbeat raft.RPC) bool {
	r := t.raft.Load()
	request, ok := heartbeat.Command.(*raft.AppendEntriesRequest)
	if r == nil || !ok || r.State() != raft.Follower {
		return false
	}
	return r.CurrentTerm() == request.Term && t.stable.writtenTerm.Load() == request.Term
}

// beginWork registers work that Close must wait for. It returns false if the transport is closed.
func (t *transport) beginWork() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.handling.Add(1)
	}
	return !t.closed
}

// Close is called by Store.Close and by raft when it is shut down.
func (t *transport) Close() error {
	var err error
	t.closeOnce.Do(func() {
		close(t.closing)
		err = t.NetworkTransport.Close()
		t.NetworkTransport.CloseStreams()
		t.forwarder.Wait()
		t.mu.Lock()
		t.closed = true
		t.mu.Unlock()
		t.handling.Wait()
	})
	return err
}
