package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
)

// label names a request's group and recipient. Raft's messages have no field for it, so it is appended to an
// address that raft v1.8.0 does not use in that message. Older releases therefore ignore it.
type label struct {
	group string // of the sender; empty: it has no identity yet
	admit string // the recipient's empty directory, if the sender leads and counts the recipient as a nonvoter
	to    string // the recipient's name; empty: the request has no label
}

const labelMark = "|label1|"

func (l label) appendTo(address []byte) []byte {
	return slices.Concat(address, []byte(labelMark+l.group+"|"+l.admit+"|"+l.to))
}

// cutLabel removes the label from an address field.
func cutLabel(field *[]byte) label {
	address, text, _ := bytes.Cut(*field, []byte(labelMark))
	parts := strings.SplitN(string(text), "|", 3)
	if len(parts) != 3 {
		return label{}
	}
	*field = address
	return label{group: parts[0], admit: parts[1], to: parts[2]}
}

// admissions are the empty directories that this node, as the leader, sends entries to.
type admissions struct {
	mu     sync.Mutex
	byNode map[raft.ServerID]admission
}

type admission struct {
	directory string
	term      uint64
}

func (a *admissions) add(node raft.ServerID, directory string, term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byNode == nil {
		a.byNode = make(map[raft.ServerID]admission)
	}
	a.byNode[node] = admission{directory, term}
}

// directoryOf returns the node's directory if it was admitted in this term.
func (a *admissions) directoryOf(node raft.ServerID, term uint64) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if known := a.byNode[node]; known.term == term {
		return known.directory
	}
	return ""
}

func (t *transport) labelFor(to raft.ServerID, term uint64) label {
	return label{group: t.identity.get().Group, admit: t.admitted.directoryOf(to, term), to: string(to)}
}

// incoming holds the fields that decide whether a request is accepted.
type incoming struct {
	label
	term     uint64
	lastTerm uint64 // of a candidate's last entry
	probe    bool   // see probe.go
	election bool   // it asks for a vote, or tells the recipient to ask for votes
}

// fromWorkingGroup reports whether the sender has an identity or has seen an election. A node that an older release has
// just started for the first time asks for votes in term 2.
func (r incoming) fromWorkingGroup() bool {
	return !r.probe && (r.group != "" || !r.election || r.term > 2)
}

// parseRequest removes the label from a request.
func parseRequest(command any) incoming {
	switch r := command.(type) {
	case *raft.AppendEntriesRequest:
		return incoming{label: cutLabel(&r.Leader), term: r.Term} //nolint:staticcheck // unused by raft, see label
	case *raft.InstallSnapshotRequest:
		return incoming{label: cutLabel(&r.Leader), term: r.Term}
	case *raft.RequestVoteRequest:
		l := cutLabel(&r.Candidate) //nolint:staticcheck // see label
		return incoming{label: l, term: r.Term, lastTerm: r.LastLogTerm, election: true}
	case *raft.RequestPreVoteRequest:
		return incoming{label: cutLabel(&r.Addr), term: r.Term, lastTerm: r.LastLogTerm, probe: r.Term == 0, election: true}
	case *raft.TimeoutNowRequest:
		return incoming{label: cutLabel(&r.Addr), election: true}
	default:
		return incoming{}
	}
}

var (
	errNoVote      = errors.New("it started with an empty data directory, and has no vote until it has caught up")
	errNotAdmitted = errors.New("its data directory is empty, and it accepts entries only as a nonvoter")
)

// checkRequest returns why a node with this identity and term refuses a request. A refusal is an error and not a Raft
// response, so the sender neither counts it nor learns a term from it.
func checkRequest(id identity, term uint64, r incoming) error {
	switch {
	case r.to != "" && r.to != id.Node:
		return fmt.Errorf("the request is for node %s", r.to)
	case r.group != "" && id.Group != "" && r.group != id.Group:
		return fmt.Errorf("it belongs to witness %s, and the request is from witness %s", id.Group, r.group)
	case r.group == "" && r.term > 0 && r.term+maxTermLag < term:
		return errors.New("the request is from a node that has missed a restore")
	case r.probe:
		return nil // an older release is about to add this node
	case id.Diverged:
		return errDiverged
	case r.election && !id.mayVoteFor(r.lastTerm):
		return errNoVote
	case id.Empty && r.to != "" && r.admit != id.Directory:
		// The sender may be a deposed leader that the lost directory had promised to refuse. A leader of an older
		// release cannot admit a node, so its entries are accepted.
		return errNotAdmitted
	case r.term < id.AdmittedTerm:
		return errors.New("a newer leader has admitted it")
	}
	return nil
}

// receiveRequest passes a request from the network to deliver, unless it is a probe or is refused.
func (t *transport) receiveRequest(rpc raft.RPC, deliver func(raft.RPC)) {
	r := parseRequest(rpc.Command)
	if r.probe && r.to != "" {
		t.answerProbe(rpc)
		return
	}
	if err := t.acceptRequest(rpc, r); err != nil {
		drainRequest(rpc)
		rpc.Respond(nil, fmt.Errorf("node %s refuses: %w", t.id, err))
		return
	}
	id := t.identity.get()
	request, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && !isHeartbeat(request) && (id.catchingUp() || (id.Group == "" && r.group != "")) {
		t.appendAndJoin(rpc, request, r.group)
		return
	}
	deliver(rpc)
}

// drainRequest reads the payload of a refused request, so that the next request can be read.
func drainRequest(rpc raft.RPC) {
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // a broken connection also loses the answer
	}
}

// acceptRequest returns why a request is refused. The first request that an empty node accepts makes it join the
// sender's group, without a vote.
func (t *transport) acceptRequest(rpc raft.RPC, r incoming) error {
	node := t.raft.Load()
	if node == nil {
		return errStarting
	}
	id := t.identity.get()
	if id.Empty && r.fromWorkingGroup() && (r.to == "" || r.to == id.Node) {
		t.claimed.Store(true)
	}
	if err := checkRequest(id, node.CurrentTerm(), r); err != nil {
		return err
	}
	if id.mayVote() {
		return t.refuseIfSoleVoter(node, rpc)
	}
	if !id.Empty || r.election {
		return nil
	}
	joined, err := t.identity.update(func(id *identity) bool {
		if !id.Empty {
			return false
		}
		id.Group = r.group
		id.AdmittedTerm = r.term
		id.Empty = false
		id.Emptied = false
		return true
	})
	t.updateElectionTimeout()
	if joined {
		t.peers.log.Info("joining without a vote until this node has caught up", "witness", r.group)
	}
	return errors.Join(err, checkRequest(t.identity.get(), node.CurrentTerm(), r)) // another request may have been first
}

// appendAndJoin has raft append entries, and updates the identity before the leader learns of the success.
func (t *transport) appendAndJoin(rpc raft.RPC, request *raft.AppendEntriesRequest, group string) {
	answer := t.askRaft(rpc)
	if response, ok := answer.Response.(*raft.AppendEntriesResponse); ok && answer.Error == nil && response.Success {
		_, answer.Error = t.identity.update(func(id *identity) bool {
			adopt := id.Group == "" && group != ""
			done := id.catchingUp() && completesLog(request)
			if adopt {
				id.Group = group
			}
			if done {
				id.AdmittedTerm = 0
				id.KeptVote = false
				id.OlderLog = false
				t.peers.log.Info("this node has caught up and may vote")
			}
			return adopt || done
		})
		t.updateElectionTimeout()
	}
	rpc.RespChan <- answer
}

// completesLog reports whether a node that has accepted the request holds every committed entry. A new leader's commit
// index may be too low, so the node must also have an entry of that leader's term.
func completesLog(r *raft.AppendEntriesRequest) bool {
	index := r.PrevLogEntry
	term := r.PrevLogTerm
	if n := len(r.Entries); n > 0 {
		index = r.Entries[n-1].Index
		term = r.Entries[n-1].Term
	}
	return index >= r.LeaderCommitIndex && term == r.Term
}
